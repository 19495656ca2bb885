/// Suggests the known word that a mistyped word was probably meant to be.
public enum SpellingSuggestion {
    /// Returns the text `; did you mean 'x'?` for an error message, or an empty string if no known word is
    /// similar to `word`.
    static func suggestion(for word: String, among known: [String]) -> String {
        guard let best = match(for: word, among: known) else { return "" }
        return "; did you mean '\(best)'?"
    }

    /// Returns the known word with the smallest edit distance to `word`. Returns nil if that distance exceeds
    /// both 1 and a third of the known word's length.
    static func match(for word: String, among known: [String]) -> String? {
        let ranked = known.map { (word: $0, distance: distance(word, $0)) }
        guard let best = ranked.min(by: { $0.distance < $1.distance }) else { return nil }
        return best.distance <= max(1, best.word.count / 3) ? best.word : nil
    }

    /// Returns the Levenshtein distance: the smallest number of insertions, deletions and replacements of
    /// characters that turn one word into the other.
    public static func distance(_ left: String, _ right: String) -> Int {
        let target = Array(right)
        var row = Array(0...target.count)
        for (i, letter) in left.enumerated() {
            var diagonal = row[0]
            row[0] = i + 1
            for j in target.indices {
                let above = row[j + 1]
                let replaced = diagonal + (letter == target[j] ? 0 : 1)
                row[j + 1] = min(replaced, above + 1, row[j] + 1)
                diagonal = above
            }
        }
        return row[target.count]
    }
}
