internal import Config

/// Reads the text files that an import is given.
extension ConfigurationFileAccess {
    /// Returns the text of the file at `path`, or nil if the file does not exist.
    func textIfThere(_ path: String) throws(ImportError) -> String? {
        switch bytes(path) {
        case .failure(.missing): return nil
        case .failure(.unreadable(let reason)): throw ImportError(path, "this file cannot be read: \(reason)")
        case .success(let bytes):
            do throws(UnreadableText) { return try String(savedFile: bytes) } catch {
                throw ImportError(path, "\(error)")
            }
        }
    }

    func text(_ path: String) throws(ImportError) -> String {
        guard let text = try textIfThere(path) else { throw ImportError(path, "there is no such file") }
        return text
    }
}
