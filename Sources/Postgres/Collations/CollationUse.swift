/// One aspect of one collation that a database relies on, and how it behaves on this machine.
struct CollationUse: Equatable {
    /// What an index needs of a collation. The aspects change independently: a new C library sorts `C.UTF-8`
    /// as before, but knows the case of more letters.
    enum Aspect: String {
        case order
        case letterCase = "case"
        case words
        case trigrams

        var verb: String {
            switch self {
            case .order: "sorts text"
            case .letterCase: "converts the case of letters"
            case .words: "splits text into words for full text search"
            case .trigrams: "splits text into trigrams for pg_trgm"
            }
        }
    }

    let aspect: Aspect
    /// Identifies the aspect and the locale across databases, members and major versions.
    let key: String
    /// The collation's OID in its database.
    let oid: String
    /// The locale and its provider, for messages.
    let locale: String
    var behaviour: CollationRecord.Behaviour
    /// The version in PostgreSQL's catalog, if it is not this machine's version.
    var outdatedVersion: String?
    /// Whether an index or a partition key relies on it.
    var isNeeded: Bool
}

extension CollationUse.Aspect {
    /// The characters from which the samples are made. Every character of Unicode that has a case is below
    /// U+20000, and `chr` gives only ASCII in other multibyte encodings.
    private static let characters = """
        select n, chr(n) as c
        from generate_series(1, case when getdatabaseencoding() = 'UTF8' then 131071
            when pg_encoding_max_length(pg_char_to_encoding(getdatabaseencoding())) = 1 then 255
            else 127 end) n
        where n not between 55296 and 57343
        """

    /// The statement that hashes what this aspect does with a sample of text.
    ///
    /// The hashes are stored, and compared between releases. A change of a sample needs a new key, or every
    /// index would seem to need a rebuild.
    ///
    /// - Parameter name: the quoted name of the collation, or for trigrams that of the function `show_trgm`.
    func digestQuestion(of name: String) -> String {
        func inPieces(_ function: String) -> String {
            """
            select string_agg(\(function), '' order by piece)
            from (select n / 256 as piece, string_agg(c, ' ' order by n) as s
                  from characters group by 1) pieces
            """
        }
        let results =
            switch self {
            case .order:
                """
                select string_agg(s, ' ' order by s collate \(name), s collate "C") from (
                    select c from characters where n < 13312 or n % 64 = 0
                    union all
                    select a.c || b.c || suffix
                    from characters a, characters b, unnest('{"",a}'::text[]) suffix
                    where a.n between 32 and 126 and b.n between 32 and 126) sample (s)
                """
            case .letterCase: inPieces("lower(s collate \(name)) || upper(s collate \(name))")
            case .words: inPieces("to_tsvector('pg_catalog.simple', s)::text")
            case .trigrams: inPieces("\(name)(s)::text")
            }
        return """
            with characters as materialized (\(Self.characters))
            select left(encode(sha256(convert_to((\(results)) collate "C", getdatabaseencoding())),
                               'hex'), 16)
            """
    }
}
