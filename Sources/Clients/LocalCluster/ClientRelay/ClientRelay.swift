import ClientObserver
import Foundation
import NIOCore
import NIOPosix
import Primitives

/// A TCP proxy process that observes client connections and injects faults into them. It is separate from the relay
/// between the nodes, so that a busy client cannot delay their heartbeats. It is confined to one event loop.
package final class ClientRelay: @unchecked Sendable {
    private struct WatchedNode {
        var process: Int32?
        var listeners: [ClientListener] = []
        var isUp = false
        /// The ID of a node fault that the relay detected itself, because no command announced it.
        var fault: Int?
    }

    private let cluster: Cluster
    private let control: ClientRelayControl
    private let loop = MultiThreadedEventLoopGroup.singleton.next()
    private var nodes: [Int: WatchedNode] = [:]
    private var connections: [TappedConnection] = []
    private var faults: [FaultRecord] = []
    private var accepted = 0
    /// Keeps descriptors free for requests, and bounds the memory of all buffers.
    private var connectionLimit = 100_000
    /// The journal's file descriptor. Only a temporary cluster has a journal, because it grows with every connection.
    private var journal: Int32?
    private var ledger: MessageLedger?
    private var isFrozen = false { didSet { for connection in connections { connection.isFrozen = isFrozen } } }

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        control = ClientRelayControl(cluster)
    }

    /// Runs until the process is stopped or its files are deleted.
    package func run() async throws {
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        connectionLimit = min(connectionLimit, Int(clamping: limit.rlim_cur) / 2 - 200)
        if Files.exists(cluster.temporaryMarker) {
            journal = open(control.journal, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
            guard journal != -1 else { throw LocalFailure.system("write \(control.journal)") }
            ledger = MessageLedger()
        }
        loop.scheduleRepeatedTask(initialDelay: .zero, delay: .milliseconds(50)) { _ in self.tick() }
        try await control.socket.serve(as: control.process, on: loop) { self.answer($0) }
    }

    private func tick() {
        for node in nodes.keys { watch(node) }
        for connection in connections where connection.hasFaults { connection.tick(at: ClientJournal.now) }
        removeClosedConnections()
    }

    private func accept(_ channel: any Channel, node: Int, port: Int, title: String) throws {
        guard connections.count < connectionLimit else { return channel.close(promise: nil) }
        accepted += 1
        let record = ConnectionRecord(id: accepted, node: node, listener: title)
        let connection = try TappedConnection(accepted: channel, record, port: port, ledger: ledger) { [unowned self] in
            watch(node)
            applyNodeFaults(to: $0)
        }
        if isFrozen { connection.isFrozen = true }
        connections.append(connection)
    }

    private func removeClosedConnections() {
        for connection in connections where connection.isClosed {
            connection.finish()
            if connection.record.activity.opened != nil { write(.closed(connection.record)) }
        }
        connections.removeAll(where: \.isClosed)
        end { fault in fault.connectionFault != nil && !connections.contains { $0.isAffected(fault.id) } }
    }

    private func answer(_ request: ClientRelayControl.Request) -> ClientRelayControl.Answer {
        var answer = ClientRelayControl.Answer()
        switch request {
        case .watch: for node in control.relayedNodes { watch(node) }
        case .begin(let fault): answer.connections = begin(fault).map(\.record)
        case .end(let id, let resets): answer.ended = end(resets: resets) { $0.id == id }
        case .heal: answer.ended = end { fault in !nodes.values.contains { $0.fault == fault.id } }
        case .freeze: isFrozen = true
        case .list, .summary: break
        }
        removeClosedConnections()
        if case .list = request { answer.connections = connections.map(\.record).filter { $0.activity.opened != nil } }
        if case .summary(let end) = request {
            answer.messages = ledger?.summary(at: end)
            isFrozen = false
        }
        answer.journalLength = journal.map { lseek($0, 0, SEEK_END) } ?? 0
        return answer
    }

    // MARK: Faults

    /// A second call with the same fault extends it to the connections that have opened since.
    @discardableResult
    private func begin(_ fault: FaultRecord) -> [TappedConnection] {
        // Avoid a duplicate: `warren chaos run` announces its fault, and the command that it calls does so again.
        let isAnnounced = faults.contains { $0.isPlanned && fault.nodes.allSatisfy($0.covers(node:)) }
        guard fault.connectionFault != nil || fault.isPlanned || !isAnnounced else { return [] }
        if !faults.contains(where: { $0.id == fault.id }) {
            faults.append(fault)
            write(.fault(fault))
        }
        let affectedConnections = connections.filter { $0.isInUse && fault.covers($0.record) }
        for connection in affectedConnections { connection.begin(fault) }
        return affectedConnections
    }

    /// Applies node faults to a connection that opened between a fault's announcement and its injection.
    private func applyNodeFaults(to connection: TappedConnection) {
        for fault in faults where fault.connectionFault == nil && fault.covers(node: connection.node) {
            if connection.isInUse && nodes[connection.node]?.isUp == false { connection.begin(fault) }
        }
    }

    /// - Returns: the number of ended faults that the relay had injected itself.
    @discardableResult
    private func end(resets: Bool = false, where predicate: (FaultRecord) -> Bool) -> Int {
        let endingFaults = faults.filter(predicate)
        for var fault in endingFaults {
            faults.removeAll { $0.id == fault.id }
            for connection in connections { connection.end(fault, resets: resets) }
            fault.ended = ClientJournal.now
            write(.fault(fault))
        }
        return endingFaults.count { $0.connectionFault != nil }
    }

    /// Opens or closes a node's ports, and records a fault when the node goes down or is paused.
    private func watch(_ number: Int) {
        let node = cluster.node(number)
        var watchedNode = nodes[number] ?? WatchedNode()
        defer { nodes[number] = watchedNode }
        let process = node.isEnding || !control.hasPorts(of: node) ? nil : node.process
        if process?.id != watchedNode.process {
            for listener in watchedNode.listeners { listener.close() }
            watchedNode.listeners = process == nil ? [] : ClientListener.all(of: node)
            watchedNode.process = process?.id
        }
        for (index, listener) in watchedNode.listeners.enumerated() {
            watchedNode.listeners[index].openIfNodeListens(on: loop) { [port = listener.port, title = listener.title] in
                try self.accept($0, node: number, port: port, title: title)
            }
        }
        let wasUp = watchedNode.isUp
        watchedNode.isUp = watchedNode.listeners.contains(where: \.isOpen)
        if watchedNode.isUp != wasUp { write(.node(number, isUp: watchedNode.isUp, time: ClientJournal.now)) }
        let isPaused = process?.isPaused == true
        if watchedNode.isUp && !isPaused {
            if let id = watchedNode.fault.take() { end { $0.id == id } }
        } else if wasUp && watchedNode.fault == nil {
            let fault = FaultRecord(
                kind: isPaused ? "pause" : "down", text: "node \(number) \(isPaused ? "was paused" : "went down")",
                nodes: [number])
            watchedNode.fault = fault.id
            begin(fault)
        }
    }

    private func write(_ entry: ClientJournal.Entry) {
        guard let journal, let line = try? JSONEncoder().encode(entry) else { return }
        Files.write(Array(line) + [UInt8(ascii: "\n")], to: journal)
    }
}
