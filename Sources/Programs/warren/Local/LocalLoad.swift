import AMQPClient
import Bench
import FaultProbes
import Foundation
import LocalCluster
import Primitives

struct LocalLoad {
    /// The load discards foreign messages in its queue, so the name must not collide with a user's queue.
    static let queue = "warren.load"

    private let cluster: Cluster

    init(_ cluster: Cluster) { self.cluster = cluster }

    private var file: String { cluster.loadTotals }

    var totals: LoadTotals? { read(file) }

    private func read<Value: Decodable>(_ path: String) -> Value? {
        Files.bytes(path).flatMap { try? JSONDecoder().decode(Value.self, from: Data($0)) }
    }

    private func write(_ value: some Encodable, to path: String) throws {
        try Files.write(String(decoding: try JSONEncoder().encode(value), as: UTF8.self), to: path)
    }

    static func addresses(of nodes: [ClusterNode]) throws -> [ClientSettings] {
        try ClientSettings.list(urls: nodes.map(\.amqpURL).joined(separator: ","))
    }

    func declareQueue() async throws {
        let nodes = cluster.members.filter { $0.state == .running }
        guard !nodes.isEmpty else { throw LocalFailure.failed("no node is running") }
        var set = QueueSet(names: [LocalLoad.queue], addresses: try LocalLoad.addresses(of: nodes))
        set.timeout = .seconds(5)
        try await set.declareInTurn()
    }

    var switches: LoadControlFiles { LoadControlFiles(cluster) }

    /// Starts the process unless it is running. While the UI runs, the new process continues the previous totals.
    ///
    /// - Parameter needsViewer: whether the load stops once its status has not been read for ten minutes.
    func launch(needsViewer: Bool) throws {
        try switches.resume()
        if !needsViewer || !cluster.load.isRunning { try switches.requireViewer(needsViewer) }
        guard !cluster.load.isRunning else { return }
        if !cluster.ui.isRunning { try Files.remove(cluster.loadCheckpoint) }
        if !Files.exists(cluster.loadCheckpoint) { try Files.remove(file) }
        try cluster.load.start(["local", "load", "--serve"], in: cluster)
    }

    /// Returns once a message has been delivered.
    func start(needsViewer: Bool) throws {
        guard !cluster.load.isRunning else { return try launch(needsViewer: needsViewer) }
        guard try cluster.requireMembers().contains(where: \.isRunning) else {
            throw LocalFailure.failed("no node is running; start them with \(Invocation.local("up"))")
        }
        try launch(needsViewer: needsViewer)
        let before = totals?.delivered ?? 0
        Interruption.poll(for: .seconds(20)) { totals?.delivered ?? 0 > before || !cluster.load.isRunning }
        guard totals?.delivered ?? 0 == before else { return }
        try cluster.load.stop()
        throw LocalFailure.failed("the load got no message through; see \(cluster.load.log)")
    }

    func serve() async throws {
        let addresses = try LocalLoad.addresses(of: cluster.requireMembers())
        Interruption.poll(for: .seconds(5)) { cluster.load.isThisProcess }
        try await awaitQueue()
        Interruption.trap()
        let checkpoint: CheckedLoad.Checkpoint? = read(cluster.loadCheckpoint)
        // If this process is killed, the next one must not use the same message numbers again.
        try Files.remove(cluster.loadCheckpoint)
        var writtenTotals: LoadTotals?
        let saved = try await CheckedLoad(queue: LocalLoad.queue, at: addresses, from: checkpoint).run { totals in
            guard cluster.load.isThisProcess else { return .stop }
            if totals != writtenTotals { try write(totals, to: file) }
            writtenTotals = totals
            guard Interruption.take() == nil, !switches.isUnwatched else { return .stop }
            return switches.isPaused ? .pause : .run
        }
        if cluster.load.isThisProcess { try write(saved, to: cluster.loadCheckpoint) }
    }

    /// Retries the declaration while the UI runs, because the UI can switch the load on during an outage.
    private func awaitQueue() async throws {
        var lastReason = ""
        while true {
            do { return try await declareQueue() } catch {
                let reason = "cannot declare the queue '\(LocalLoad.queue)': \(error)"
                guard cluster.ui.isRunning, cluster.load.isThisProcess else { throw LocalFailure.failed(reason) }
                if reason != lastReason { Output.warn(reason) }
                lastReason = reason
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    func pausing<Value>(_ measurement: () async throws -> Value) async throws -> Value {
        guard cluster.load.isRunning, !switches.isPaused else { return try await measurement() }
        try switches.pause()
        Output.warn("the load of '\(Invocation.local("load"))' pauses during the measurement")
        defer { try? switches.resume() }
        return try await measurement()
    }

    /// Nil unless the load is publishing, and no measurement reports the fault instead.
    var totalsBeforeFault: LoadTotals? {
        switches.recordViewerRequest()
        return cluster.load.isRunning && !switches.isPaused && !Output.isQuiet ? totals : nil
    }

    /// Waits until the load gets confirms again after a fault and has checked the messages that were at risk. Then
    /// prints the result.
    ///
    /// - Returns: false if one of these messages is lost or still missing.
    @discardableResult
    func reportRecovery(since before: LoadTotals?, within limit: Interval = .seconds(5)) -> Bool {
        guard let before else { return true }
        // The totals file is up to 100 ms old, so its next increase may include confirms from before the fault.
        let totalsAtFault = totals ?? before
        let confirmsAfterRecovery = totalsAtFault.confirmed + UInt64(LoadShape.light.rate / 2)
        guard Interruption.poll(for: limit, until: { totals?.confirmed ?? 0 >= confirmsAfterRecovery }),
            let recoveredTotals = totals
        else {
            let verdict = totalsAtFault.verdict(since: before, through: totalsAtFault)
            Output.say("The load has had no confirms for \(limit.inSeconds.fixed(0)) s. \(verdict.text)")
            return false
        }
        Interruption.poll(for: limit) { totals?.accounts(for: totalsAtFault) == true }
        let verdict = (totals ?? recoveredTotals).verdict(since: before, through: totalsAtFault)
        Output.say("The load waited at most \(recoveredTotals.recentWaitText) for a confirm. \(verdict.text)")
        if let remark = recoveredTotals.buildRemark { Output.say(remark) }
        return verdict.isClean
    }
}
