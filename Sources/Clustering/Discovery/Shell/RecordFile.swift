import Foundation
import Glibc

/// The file in the data directory that holds a node's `DiscoveryRecord`.
struct RecordFile {
    let directory: String

    private var path: String { directory + "/discovery" }

    /// Returns nil if the node has never belonged to a cluster.
    func read() throws(DiscoveryFailure) -> DiscoveryRecord? {
        guard access(path, F_OK) == 0 else {
            guard access(directory + "/store", F_OK) == 0 else { return nil }
            throw DiscoveryFailure(
                "the data directory \(directory) belongs to a cluster that was not formed by DNS discovery: keep "
                    + "cluster_formation.classic_config, or start with an empty directory")
        }
        guard let text = try? String(contentsOfFile: path, encoding: .utf8), let record = DiscoveryRecord(text: text)
        else { throw DiscoveryFailure("\(path) is damaged or cannot be read") }
        return record
    }

    /// Replaces the file atomically and durably.
    func write(_ record: DiscoveryRecord) throws(DiscoveryFailure) {
        try? FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        let bytes = Array(record.text.utf8)
        let file = open(path + ".new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        defer { if file >= 0 { close(file) } }
        guard file >= 0, Glibc.write(file, bytes, bytes.count) == bytes.count, fsync(file) == 0,
            rename(path + ".new", path) == 0, sync(directory)
        else { throw DiscoveryFailure("cannot write \(path): \(String(cString: strerror(errno)))") }
        // The directory may be new. Its parent need not be readable.
        _ = sync(directory + "/..")
    }

    private func sync(_ directory: String) -> Bool {
        let descriptor = open(directory, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return fsync(descriptor) == 0
    }
}
