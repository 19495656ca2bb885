internal import CYAML
internal import Consensus

/// Parses one YAML document into a `YAML` value, using the event parser of libyaml
/// (docs/decisions/0014-libyaml.md).
final class YAMLReader {
    static let mostDepth = 32
    /// The maximum number of values in a document. An alias counts with the full size of its anchored value
    /// every time it is used, both for this limit and for `mostBytes`.
    static let mostValues = 100_000
    static let mostBytes = 8 << 20

    /// A copy of the fields of one libyaml parser event.
    private struct YAMLParserEvent {
        let type: yaml_event_type_t
        let mark: yaml_mark_t
        var anchor: String?
        var tag: String?
        var text = ""
        var isPlain = false
    }

    /// A value that has a YAML anchor, with the value's size and nesting depth. Each alias of the value
    /// counts that size and depth against the reader's limits.
    private struct AnchoredValue {
        let value: YAML
        let values: Int
        let bytes: Int
        let height: Int
    }

    private let path: String
    private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
    private let input: UnsafeMutableBufferPointer<UInt8>
    private var anchors: [String: AnchoredValue] = [:]
    private var values = 0
    private var bytes = 0
    private var deepest = 0
    /// The numbers of the lines that repeat a key of the same mapping, and so replace the key's earlier
    /// value.
    private(set) var repeatedKeys: [Int] = []

    init(_ text: String, path: String) {
        self.path = path
        input = .allocate(capacity: text.utf8.count + 1)
        _ = input.initialize(from: text.utf8)
        let isReady = yaml_parser_initialize(parser) == 1
        precondition(isReady, "there is not enough memory to read this file")
        yaml_parser_set_input_string(parser, input.baseAddress, text.utf8.count)
    }

    deinit {
        yaml_parser_delete(parser)
        parser.deallocate()
        input.deallocate()
    }

    func document() throws(ImportError) -> YAML {
        _ = try next()
        guard try next().type == YAML_DOCUMENT_START_EVENT else { return .null }
        let value = try value(from: try next(), depth: 0)
        _ = try next()
        let after = try next()
        guard after.type == YAML_STREAM_END_EVENT else {
            throw error(
                after.mark,
                "a second YAML document begins here, but a Patroni configuration file may contain only one")
        }
        return value
    }

    private func value(from event: YAMLParserEvent, depth: Int) throws(ImportError) -> YAML {
        if event.type == YAML_ALIAS_EVENT {
            guard let anchored = anchors[event.text] else {
                throw error(
                    event.mark,
                    "this value begins with *, so YAML reads it as an alias, but no anchor has "
                        + "this name. If you meant plain text, put the value in quotes")
            }
            try count(anchored.values, anchored.bytes, depth: depth + anchored.height, at: event.mark)
            return anchored.value
        }
        let before = (values: values, bytes: bytes, deepest: deepest)
        deepest = depth
        try count(1, event.text.utf8.count, depth: depth, at: event.mark)
        let value: YAML
        switch event.type {
        case YAML_SEQUENCE_START_EVENT: value = try sequence(depth: depth + 1)
        case YAML_MAPPING_START_EVENT: value = try mapping(depth: depth + 1)
        default:
            let isNull = event.isPlain && ["", "~", "null", "Null", "NULL"].contains(event.text)
            value = isNull ? .null : .scalar(event.text, isPlain: event.isPlain)
        }
        if let name = event.anchor {
            anchors[name] = AnchoredValue(
                value: value, values: values - before.values, bytes: bytes - before.bytes,
                height: deepest - depth)
        }
        deepest = max(deepest, before.deepest)
        return value
    }

    private func count(_ more: Int, _ moreBytes: Int, depth: Int, at mark: yaml_mark_t) throws(ImportError) {
        (values, bytes, deepest) = (values + more, bytes + moreBytes, max(deepest, depth))
        if depth > Self.mostDepth {
            throw error(mark, "values are nested more than \(Self.mostDepth) levels deep")
        }
        guard values > Self.mostValues || bytes > Self.mostBytes else { return }
        let limit = "\(Self.mostValues) values or \(Self.mostBytes.byteSize)"
        throw error(
            mark,
            "the file is too large: after its YAML aliases are expanded, it has more than "
                + "\(limit)")
    }

    private func sequence(depth: Int) throws(ImportError) -> YAML {
        var items: [YAML] = []
        while case let event = try next(), event.type != YAML_SEQUENCE_END_EVENT {
            items.append(try value(from: event, depth: depth))
        }
        return .sequence(items)
    }

    /// Parses a mapping. If a key is repeated, its last value is used. The mapping's own keys take precedence
    /// over the keys that the merge key `<<` adds.
    private func mapping(depth: Int) throws(ImportError) -> YAML {
        var (own, merged): ([String: YAML], [String: YAML]) = ([:], [:])
        while case let event = try next(), event.type != YAML_MAPPING_END_EVENT {
            let key = try value(from: event, depth: depth)
            guard let name = key == .null ? "null" : key.text else {
                throw error(
                    event.mark,
                    "a YAML key must be text, not a list or mapping: does the file still contain a "
                        + "template placeholder such as {{ name }}?")
            }
            let value = try value(from: try next(), depth: depth)
            guard key == .scalar("<<", isPlain: true) else {
                if own.updateValue(value, forKey: name) != nil { repeatedKeys.append(event.mark.line + 1) }
                continue
            }
            let sources = if case .sequence(let items) = value { items } else { [value] }
            for source in sources.reversed() {
                guard let entries = source.entries else {
                    throw error(
                        event.mark,
                        "the value of the YAML merge key << must be a mapping, or a list of mappings")
                }
                merged.merge(entries) { $1 }
            }
        }
        return .mapping(merged.merging(own) { $1 })
    }

    private func next() throws(ImportError) -> YAMLParserEvent {
        var raw = yaml_event_t()
        guard yaml_parser_parse(parser, &raw) == 1 else { throw syntaxError }
        defer { yaml_event_delete(&raw) }
        func text(_ bytes: UnsafeMutablePointer<UInt8>?) -> String? { bytes.map { String(cString: $0) } }
        var event = YAMLParserEvent(type: raw.type, mark: raw.start_mark)
        switch raw.type {
        case YAML_ALIAS_EVENT: event.text = text(raw.data.alias.anchor) ?? ""
        case YAML_SEQUENCE_START_EVENT:
            (event.anchor, event.tag) = (
                text(raw.data.sequence_start.anchor), text(raw.data.sequence_start.tag)
            )
        case YAML_MAPPING_START_EVENT:
            (event.anchor, event.tag) = (
                text(raw.data.mapping_start.anchor), text(raw.data.mapping_start.tag)
            )
        case YAML_SCALAR_EVENT:
            let scalar = raw.data.scalar
            (event.anchor, event.tag) = (text(scalar.anchor), text(scalar.tag))
            let bytes = UnsafeBufferPointer(start: scalar.value, count: scalar.length)
            event.text = String(decoding: bytes, as: UTF8.self)
            event.isPlain =
                event.tag.map { !$0.hasSuffix(":str") } ?? (scalar.style == YAML_PLAIN_SCALAR_STYLE)
        default: break
        }
        if let tag = event.tag, tag != "!", !tag.hasPrefix("tag:yaml.org,2002:") {
            throw error(
                event.mark,
                "this value begins with !, so YAML reads it as a tag, which Patroni does not "
                    + "support: put the value in quotes")
        }
        return event
    }

    /// The error that libyaml has reported, with its position in the file. libyaml's messages are fixed
    /// strings, so they cannot reveal a password from the file.
    private var syntaxError: ImportError {
        let state = parser.pointee
        var problem = "this is not YAML: " + (state.problem.map { String(cString: $0) } ?? "out of memory")
        guard state.error != YAML_READER_ERROR else {
            let before = input.prefix(min(state.problem_offset, input.count - 1))
            let lines = before.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
            return ImportError(path, line: lines.count, column: (lines.last?.count ?? 0) + 1, problem)
        }
        if let context = state.context {
            problem += " \(String(cString: context)) that begins in line \(state.context_mark.line + 1)"
        }
        if problem.contains("cannot start any token") {
            problem += ". Indent with spaces, not tabs, and quote a value that begins with @, % or `"
        }
        return error(state.problem_mark, problem)
    }

    private func error(_ mark: yaml_mark_t, _ problem: String) -> ImportError {
        ImportError(path, line: mark.line + 1, column: mark.column + 1, problem)
    }
}
