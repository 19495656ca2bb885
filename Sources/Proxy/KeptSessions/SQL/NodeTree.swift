/// Parses a function call from an expression in the format that the system catalogs store (`pg_node_tree`).
/// The proxy parses this format itself, because Postgres would lock the expression's tables in order to print
/// it as SQL.
struct NodeTree {
    private var type: [UInt8] = []
    /// The names and values of this node's fields, in their original order.
    private var words: [String] = []
    private var children: [NodeTree] = []
    /// Whether the node's closing brace was found. It is false if the text was truncated inside the node.
    private var isWhole = false

    private static let (open, close) = (UInt8(ascii: "{"), UInt8(ascii: "}"))
    private static let (boolean, texts, concatenation) = ("16", ["25", "1043"], "1258")

    /// Converts a stored function call to SQL.
    ///
    /// - Parameter text: The function's name, a space, and the node tree starting at the call.
    /// - Returns: The call as SQL, and whether it is a `current_setting` call whose setting name is not a
    ///   constant.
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

    /// Parses one node from `rest`, which must start just after the node's opening brace, and removes the
    /// parsed bytes from `rest`.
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
                if depth < ProxyLimits.sqlDepth {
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
        // The first four bytes of a text datum are its length header.
        return Self.texts.contains(type) ? Array(datum.dropFirst(4)) : nil
    }

    /// This node as SQL. Constants and concatenations are preserved, and any other expression is replaced by
    /// the variable `x`.
    private var sql: [UInt8] {
        let quote = UInt8(ascii: "'")
        if let constant { return [quote] + constant.flatMap { $0 == quote ? [$0, $0] : [$0] } + [quote] }
        guard isA("OPEXPR"), field(":opfuncid") == Self.concatenation, children.count == 2 else {
            return [UInt8]("x")
        }
        return children[0].sql + "||".utf8 + children[1].sql
    }
}
