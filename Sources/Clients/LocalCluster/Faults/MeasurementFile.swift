import Foundation
import Primitives
import Synchronization

/// A running measurement's file in the cluster's directory. Its first line describes the measurement, and other
/// commands append an ``Announcement`` for each fault.
package final class MeasurementFile: Sendable {
    package struct Header: Codable, Sendable {
        /// The process, as `ProcessStatus` identifies it.
        fileprivate let identity: String
        package let command: String
        /// Whether the measurement injects its own faults, so that faults of other commands disturb it.
        package let injectsFaults: Bool
        /// False if another cluster is measured. Only marks are then announced to it.
        package let isOfCluster: Bool
        /// The queue, and its virtual host, to which the fault targets `leader` and `follower` refer.
        package let queue: String?
        package let vhost: String

        /// Whether this measurement has started the current command.
        package var isParent: Bool { process == Invocation.variable(MeasurementFile.variable) }
        package var process: String { String(identity.prefix { $0 != " " }) }
    }

    fileprivate static let prefix = "measurement-"
    /// Tells a child command which measurement started it. Nodes would take a `WARREN_` variable for a setting.
    fileprivate static let variable = "CHAOS_MEASUREMENT"

    private let path: String
    private let file: Int32
    private let hasMadeDirectory: Bool
    private let unread = Mutex<[UInt8]>([])

    /// - Throws: if this measurement and a running one both inject faults.
    package init(
        for command: String, in cluster: Cluster, injectsFaults: Bool, isOfCluster: Bool = true, queue: String? = nil,
        vhost: String = "/"
    ) throws(LocalFailure) {
        let path = "\(cluster.directory)/\(Self.prefix)\(getpid())"
        let header = Header(
            identity: ProcessStatus(getpid())?.identity ?? "0 0", command: command, injectsFaults: injectsFaults,
            isOfCluster: isOfCluster, queue: queue, vhost: vhost)
        let line = Self.line(header)
        hasMadeDirectory = !Files.exists(cluster.directory)
        try Files.makeDirectory(cluster.directory)
        try Files.exclusively(in: cluster.directory) { () throws(LocalFailure) in
            if injectsFaults, let other = cluster.measurements.first(where: \.injectsFaults) {
                throw .failed(
                    "'warren \(other.command)' is measuring this cluster (pid \(other.process)), and the faults of "
                        + "two measurements would falsify both; wait for it, or end it")
            }
            try Files.write(line, to: path)
        }
        self.path = path
        file = open(path, O_RDONLY | O_CLOEXEC)
        lseek(file, line.count, SEEK_SET)
        setenv(Self.variable, header.process, 1)
    }

    fileprivate static func line(_ value: some Encodable) -> [UInt8] {
        Array((try? JSONEncoder().encode(value)) ?? Data()) + [UInt8(ascii: "\n")]
    }

    /// Returns the announcements since the last call.
    package func take() -> [Announcement] {
        unread.withLock { unread in
            unread += Files.bytes(from: file) ?? []
            guard let end = unread.lastIndex(of: UInt8(ascii: "\n")) else { return [] }
            defer { unread.removeFirst(end + 1) }
            return unread[..<end].split(separator: UInt8(ascii: "\n")).compactMap {
                try? JSONDecoder().decode(Announcement.self, from: Data($0))
            }
        }
    }

    package func remove() {
        unlink(path)
        if hasMadeDirectory { rmdir(Files.parent(of: path)) }
    }

    deinit { close(file) }
}

extension Cluster {
    /// The running measurements, with the one that started this command first. Stale files are removed.
    package var measurements: [MeasurementFile.Header] {
        let names = Files.names(in: directory).filter { Int($0.trimmingPrefix(MeasurementFile.prefix)) != nil }
        let headers = names.filter { $0.hasPrefix(MeasurementFile.prefix) }.compactMap {
            name -> MeasurementFile.Header? in
            guard let file = FileHandle(forReadingAtPath: "\(directory)/\(name)"),
                let line = try? file.read(upToCount: 4_096)?.prefix(while: { $0 != UInt8(ascii: "\n") }),
                let header = try? JSONDecoder().decode(MeasurementFile.Header.self, from: line)
            else { return nil }
            if ProcessStatus(identity: header.identity) != nil { return header }
            unlink("\(directory)/\(name)")
            return nil
        }
        return headers.filter(\.isParent) + headers.filter { !$0.isParent }
    }

    /// Announces an event to the running measurements, except one that injected it. Errors are ignored, so that they
    /// cannot prevent the fault.
    ///
    /// - Parameter node: the node that goes down or starts again.
    /// - Returns: whether any measurement was notified.
    @discardableResult
    package func announce(_ kind: Announcement.Kind, _ text: String, node: Int? = nil) -> Bool {
        var wasNotified = false
        for header in measurements
        where !(header.isParent && header.injectsFaults) && (header.isOfCluster || kind == .mark) {
            let file = open("\(directory)/\(MeasurementFile.prefix)\(header.process)", O_WRONLY | O_APPEND | O_CLOEXEC)
            guard file >= 0 else { continue }
            defer { close(file) }
            if Files.write(MeasurementFile.line(Announcement(kind, text, node: node, at: .current)), to: file) {
                wasNotified = true
            }
        }
        return wasNotified
    }
}
