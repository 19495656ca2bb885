internal import Config

/// Formats the result of `matriarch import` as a configuration file.
extension ConfigurationImportResult {
    private static let width = 108

    /// The text of the generated matriarch.conf: the settings, followed by the suggestions and remarks as
    /// comments.
    public var text: String {
        var text = Self.comment("Made by matriarch import from \(sources.joined(separator: ", ")).")
        text += Self.comment("Read this file to the end. Each member needs its own file.")
        for line in settings { text += "\n" + Self.comment(line.comment) + line.assignment + "\n" }
        for line in suggestions {
            text += "\n" + Self.comment(line.comment) + "#" + line.assignment.printable + "\n"
        }
        for kind in RemarkCategory.allCases where remarks.contains(where: { $0.kind == kind }) {
            text += "\n# == \(kind.heading) ==\n"
            for remark in remarks where remark.kind == kind {
                let keys = remark.keys.isEmpty ? "" : remark.keys.joined(separator: ", ") + ": "
                text += Self.comment(keys + remark.text, first: "# - ", further: "#   ")
            }
        }
        return text
    }

    private static func comment(_ text: String, first: String = "# ", further: String = "# ") -> String {
        let lines = text.printable.wrapped(at: width - first.count, length: \.utf8.count)
        return first + lines.joined(separator: "\n" + further) + "\n"
    }
}

extension ConfigurationImportResult.ImportedSetting {
    /// The setting as a `key = 'value'` line of matriarch.conf.
    var assignment: String {
        let isNumber = !value.isEmpty && value.allSatisfy { $0.isASCII && $0.isNumber }
        return "\(key) = \(isNumber ? value : value.asSettingValue)"
    }
}

extension ConfigurationImportResult.RemarkCategory {
    fileprivate var heading: String {
        switch self {
        case .attention: "Check before you migrate"
        case .command: "Replaced by a matriarch command"
        case .noCounterpart: "No equivalent in Matriarch"
        case .unknown: "Unknown settings, not imported"
        case .timer: "Timeouts and intervals, not imported"
        case .adopted: "Migrated later by matriarch adopt"
        case .needless: "Not needed"
        }
    }
}
