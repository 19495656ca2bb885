/// One aspect of a collation that a database relies on, such as the sort order of `en_US.UTF-8`, together
/// with its behaviour on this machine.
struct CollationUse: Equatable {
    /// A part of a collation's behaviour that an index can rely on. The aspects change independently of each
    /// other. For example, a newer C library sorts `C.UTF-8` as before, but converts the case of more
    /// letters.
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
    /// A text that identifies the aspect and the locale. Unlike the OID, it is the same in all databases, on
    /// all members and in all major versions.
    let key: String
    /// The collation's OID in its database.
    let oid: String
    /// The name of the locale and its provider, as shown in messages.
    let locale: String
    var behaviour: CollationRecord.CollationFingerprint
    /// The collation version that PostgreSQL's catalog has recorded, if it differs from the version of this
    /// machine's library; otherwise nil.
    var outdatedVersion: String?
    /// Whether an index or a partition key relies on this aspect of the collation.
    var isNeeded: Bool
}

extension CollationUse.Aspect {
    /// A query for the characters from which the text samples are made. In UTF-8 it stops below U+20000,
    /// because no later Unicode character has a case. In other multibyte encodings it stops at 127, because
    /// `chr` returns only ASCII characters in those encodings.
    private static let characters = """
        select n, chr(n) as c
        from generate_series(1, case when getdatabaseencoding() = 'UTF8' then 131071
            when pg_encoding_max_length(pg_char_to_encoding(getdatabaseencoding())) = 1 then 255
            else 127 end) n
        where n not between 55296 and 57343
        """

    /// Returns a query that applies this aspect of a collation to a fixed sample of text, and hashes the
    /// results.
    ///
    /// The hashes are stored, and later releases of Matriarch compare their own hashes with them. If you
    /// change a sample, change the format of `CollationUse.key` too. Otherwise every index would seem to need
    /// a rebuild.
    ///
    /// - Parameter name: The quoted name of the collation. For `trigrams`, it is the quoted name of the
    ///   function `show_trgm`.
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
