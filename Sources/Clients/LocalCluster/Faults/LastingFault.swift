import Glibc
package import Primitives

/// A fault that lasts while this process runs. A marker file names the process, so that healing can end the fault.
package struct LastingFault {
    private let began = Instant.current

    package var elapsed: Interval { Instant.current - began }
    package var seconds: UInt64 { elapsed.nanoseconds / 1_000_000_000 }
    /// Whole seconds, or tenths of a second below one second.
    package var elapsedText: String { seconds > 0 ? "\(seconds)" : "0.\(elapsed.nanoseconds / 100_000_000)" }

    /// Runs `body`, and then `cleanUp` even after an error or a signal.
    ///
    /// - Parameter target: the fault's target, for the announcement to running measurements; nil for no announcement.
    package static func hold(
        _ name: String, on target: String? = nil, in cluster: Cluster, _ body: (LastingFault) throws -> Void,
        cleanUp: (LastingFault) throws -> Void
    ) throws {
        Interruption.trap()
        let marker = "\(cluster.directory)/fault-\(getpid())"
        try Files.write("\(ProcessStatus(getpid())?.identity ?? "0 0") \(name)\n", to: marker)
        defer { unlink(marker) }
        let fault = LastingFault()
        if let target { cluster.announce(.lastingFault, "\(name) \(target)") }
        let result = Result { try body(fault) }
        if let target { cluster.announce(.end, "\(name) \(target)") }
        try cleanUp(fault)
        try result.get()
    }

    /// Makes other processes end their faults, and returns a line for each.
    @discardableResult
    package static func endAll(in cluster: Cluster) throws(LocalFailure) -> [String] {
        var lines: [String] = []
        for file in Files.names(in: cluster.directory) where file.hasPrefix("fault-") && Int(file.dropFirst(6)) != nil {
            let marker = "\(cluster.directory)/\(file)"
            let text = Files.text(marker)
            guard let owningProcess = ProcessStatus(identity: text) else {
                if cluster.exists { unlink(marker) }
                continue
            }
            let name = text?.split { $0.isWhitespace || $0 == "/" }.last ?? ""
            try owningProcess.send(SIGTERM, as: "the fault \(name)")
            Interruption.poll(for: .seconds(10)) { !Files.exists(marker) || ProcessStatus(owningProcess.id) == nil }
            lines.append("Interrupted and ended \(name) (pid \(owningProcess.id)).")
        }
        return lines
    }
}
