import Config
import TestSupport
import Testing

@testable import Importing

/// The files that an import finds.
struct Disk {
    var bytes: [String: [UInt8]]

    init(_ texts: [String: String]) { bytes = texts.mapValues { Array($0.utf8) } }

    static func sample(_ name: String) throws -> String {
        try SourceTree.read(SourceTree.root + "/Tests/ImportingTests/Samples/" + name)
    }

    var files: ConfigurationFileAccess {
        ConfigurationFileAccess(
            bytes: { path in bytes[path].map { .success($0) } ?? .failure(.missing) },
            names: { directory in
                let inside = bytes.keys.filter { $0.hasPrefix(directory + "/") }
                let names = inside.map { String($0.dropFirst(directory.count + 1)) }
                return names.isEmpty ? .failure(.missing) : .success(names)
            })
    }

    func patroni(_ path: String = "/p", dynamic: String? = nil, secret: String? = nil) throws
        -> ConfigurationImportResult
    {
        try checked(.ofPatroni(path, dynamic: dynamic, files: files, secretFile: secret))
    }

    func repmgr(_ path: String = "/r", secret: String? = nil) throws -> ConfigurationImportResult {
        try checked(.ofRepmgr(path, files: files, secretFile: secret))
    }

    /// Whatever is imported shows no secret, and matriarchd reads from it exactly the settings that it lists.
    private func checked(_ translation: ConfigurationImportResult) throws -> ConfigurationImportResult {
        #expect(!translation.text.contains("SECRET"), "\(translation.text)")
        let machine = HostEnvironment(
            hostName: "host", addresses: ["10.0.0.9"], postgresBinDirectories: ["/bin"], environment: [:])
        let files = Disk(["/m": translation.text]).files
        switch Configuration.read(ConfigurationSources(machine: machine, files: files, path: "/m")) {
        case .refused(let errors): Issue.record("\(errors)")
        case .ok(let configuration, let notices):
            #expect(notices.isEmpty)
            let keys = Setting.all.map(\.key).filter(configuration.isSet)
            #expect(keys.sorted() == translation.settings.map(\.key).sorted())
            #expect(translation.value(of: "operator_role") ?? "postgres" == configuration.operatorRole)
        }
        return translation
    }
}

extension ConfigurationImportResult {
    var values: [String: String] { Dictionary(settings.map { ($0.key, $0.value) }) { $1 } }

    func keys(_ kind: RemarkCategory) -> [String] { remarks.filter { $0.kind == kind }.flatMap(\.keys) }

    func warns(_ words: String) -> Bool {
        remarks.contains { $0.kind == .attention && $0.text.contains(words) }
    }
}

/// The text of the error that an import must end with.
func refusal(_ work: () throws -> ConfigurationImportResult) -> String {
    let text = #expect(throws: ImportError.self) { try work() }?.description ?? ""
    #expect(!text.contains("SECRET"))
    return text
}
