/// Reads a function call in an expression as the catalogs store it (`pg_node_tree`). Postgres would lock the
/// expression's tables to print it as SQL.
struct NodeTree {
    private var type: [UInt8] = []
    /// The names and values of the fields.
    private var words: [String] = []
    private var children: [NodeTree] = []
    /// The text did not end before the node did.
    private var isWhole = false

    private static let (open, close) = (UInt8(ascii: "{"), UInt8(ascii: "}"))
    private static let (boolean, texts, concatenation) = ("16", ["25", "1043"], "1258")

    /// - Parameter text: the function's name, a space, and the tree from its call on.
    /// - Returns: the call as SQL, and whether it asks for a setting by anything but a constant.
    static func call(in text: [UInt8]) -> (sql: [UInt8], readsComputedName: Bool) {
        let name = text.prefix { $0 != UInt8(ascii: " ") }
        var rest = text.drop { $0 != open }.dropFirst()
        let arguments = NodeTree(&rest, depth: 0).children
        let list = arguments.isEmpty ? [[UInt8]("x")] : arguments.map(\.sql)
        return (
            Array(
                [Array(name), [UInt8]("("), Array(list.joined(separator: ",".utf8)), [UInt8](")")].joined()),
            name.elementsEqual("current_setting".utf8) && arguments.first?.constant == nil
        )
    }

    /// - Parameter rest: begins behind the opening brace.
    private init(_ rest: inout ArraySlice<UInt8>, depth: Int) {
        var (word, skipped) = ([UInt8](), 0)
        while let byte = rest.popFirst() {
            guard " (){}".utf8.contains(byte) else {
                word.append(byte == UInt8(ascii: "\\") ? rest.popFirst() ?? byte : byte)
                continue
            }
            if type.isEmpty {
                type = word
            } else if !word.isEmpty {
                words.append(String(decoding: word, as: UTF8.self))
            }
            word = []
            if byte == Self.open {
                if depth < Limit.sqlDepth {
                    children.append(NodeTree(&rest, depth: depth + 1))
                } else {
                    skipped += 1
                }
            } else if byte == Self.close {
                isWhole = skipped == 0
                if isWhole { return }
                skipped -= 1
            }
        }
    }

    private func isA(_ name: String) -> Bool { isWhole && type.elementsEqual(name.utf8) }
    private func field(_ name: String) -> String? { words.drop { $0 != name }.dropFirst().first }

    private var constant: [UInt8]? {
        if isA("RELABELTYPE") { return children.first?.constant }
        guard isA("CONST"), field(":constisnull") == "false", let type = field(":consttype") else {
            return nil
        }
        let datum = words.drop { $0 != "[" }.compactMap { Int($0).map { UInt8(truncatingIfNeeded: $0) } }
        if type == Self.boolean { return [UInt8](datum.contains { $0 != 0 } ? "true" : "false") }
        // Four bytes have the length.
        return Self.texts.contains(type) ? Array(datum.dropFirst(4)) : nil
    }

    /// A variable stands for all that is no constant.
    private var sql: [UInt8] {
        let quote = UInt8(ascii: "'")
        if let constant { return [quote] + constant.flatMap { $0 == quote ? [$0, $0] : [$0] } + [quote] }
        guard isA("OPEXPR"), field(":opfuncid") == Self.concatenation, children.count == 2 else {
            return [UInt8]("x")
        }
        return children[0].sql + "||".utf8 + children[1].sql
    }
}
