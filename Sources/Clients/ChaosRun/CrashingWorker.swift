import Bench
import ClientObserver
import Foundation
package import LocalCluster

/// Runs a user's worker, and kills it alternately right after and just before an acknowledgement, where a handler's
/// mistakes show. The relay sends the signal, because it sees the acknowledgement first.
package struct CrashingWorker: Sendable {
    /// Each crash counts against the delivery limit of the messages that the worker held, which is 20 by default.
    package static let crashLimit = 8
    /// The seconds for which a worker runs undisturbed once it has a connection.
    private static let gracePeriod = 1.0

    private var process: Subprocess
    private let environmentMarker: String
    private let relay: ClientRelayControl
    private let watch: RunWatch

    package init(_ process: Subprocess, on cluster: Cluster, watch: RunWatch) {
        self.process = process
        self.process.environment[Reaper.workerVariable] = cluster.directory
        environmentMarker = "\(Reaper.workerVariable)=\(cluster.directory)"
        self.watch = watch
        relay = ClientRelayControl(cluster)
    }

    /// Runs until its task is cancelled, and then ends the worker.
    package func run() async {
        do {
            for crashes in 0... {
                let child = try process.start(.ownGroup)
                defer { Subprocess.terminate(child, markedBy: environmentMarker) }
                let kind: ConnectionFault? =
                    crashes >= Self.crashLimit ? nil : crashes % 2 == 0 ? .crashAfterAck : .crashBeforeAck
                guard try await awaitCrash(of: child, by: kind) else { return }
            }
        } catch {
            guard !Task.isCancelled else { return }
            Output.warn("the worker is not restarted: \(error)")
            await watch.recordEarlyEnd(error)
        }
    }

    /// - Returns: false if the worker has exited by itself.
    private func awaitCrash(of child: Int32, by kind: ConnectionFault?) async throws -> Bool {
        var fault = kind.map { FaultRecord(kind: $0.rawValue, text: $0.text) }
        defer { if let fault { try? relay.end(fault) } }
        while true {
            try await pause(seconds: 0.1)
            if let status = Subprocess.status(of: child, waits: false) {
                guard let fault, case let hit = try await watch.connections(hitBy: fault), !hit.isEmpty else {
                    Output.warn("the worker exited by itself with \(status), and is not restarted")
                    return false
                }
                let time = (hit[0].hit(by: fault)?.time ?? 0) - watch.began
                Output.warn("\(fault.text), at \(time.fixed(1)) s: hit \(hit.summary(for: fault))")
                return true
            }
            guard fault != nil else { continue }
            let ports = ListeningSockets.connections(ofFamily: child)
            let eligibleConnections = try await watch.openConnections().filter {
                $0.opened + Self.gracePeriod < ClientJournal.now
            }
            fault?.worker = child
            fault?.workerPorts = ports.filter { port, _ in eligibleConnections.contains { $0.clientPort == port } }
            if let fault, fault.workerPorts?.isEmpty == false { try relay.begin(fault) }
        }
    }
}
