import ClientObserver
import Foundation
import Primitives

/// A TCP proxy process that observes client connections and injects faults into them. It is separate from the relay
/// between the nodes, so that a busy client cannot delay their heartbeats.
package final class ClientRelay {
    private struct WatchedNode {
        var process: Int32?
        var listeners: [ClientListener] = []
        var isUp = false
        /// The ID of a node fault that the relay detected itself, because no command announced it.
        var fault: Int?
    }

    private static let tickMilliseconds: Int32 = 50

    private let cluster: Cluster
    private let control: ClientRelayControl
    private var nodes: [Int: WatchedNode] = [:]
    private var connections: [TappedConnection] = []
    /// The poll entries, two for each connection.
    private var interests: [pollfd] = []
    private var faults: [FaultRecord] = []
    private var accepted = 0
    /// Keeps descriptors free for requests, and bounds the memory of all buffers.
    private var connectionLimit = 100_000
    /// The journal's file descriptor. Only a temporary cluster has a journal, because it grows with every connection.
    private var journal: Int32?
    private var ledger: MessageLedger?
    private var buffer = [UInt8](repeating: 0, count: 64 << 10)

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        control = ClientRelayControl(cluster)
    }

    /// Runs until the process is stopped or its files are deleted.
    package func run() throws(LocalFailure) {
        signal(SIGPIPE, SIG_IGN)
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        connectionLimit = min(connectionLimit, Int(clamping: limit.rlim_cur) / 2 - 200)
        if Files.exists(cluster.temporaryMarker) {
            journal = open(control.journal, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
            guard journal != -1 else { throw .system("write \(control.journal)") }
            ledger = MessageLedger()
        }
        let requests = try control.socket.listen()
        var nextTick = 0.0
        var nextCheck = ClientJournal.now + 10
        while true {
            poll(requests)
            let now = ClientJournal.now
            guard now >= nextTick else { continue }
            nextTick = now + Double(Self.tickMilliseconds) / 1_000
            for node in nodes.keys { watch(node) }
            for connection in connections where connection.hasFaults { connection.tick(at: now) }
            removeClosedConnections()
            guard now >= nextCheck else { continue }
            guard control.process.isThisProcess else { return }
            nextCheck = now + 2
        }
    }

    private func poll(_ requests: Int32) {
        let listeners = nodes.values.flatMap(\.listeners)
        let timeout = advanceSlowedConnections()
        let count = interests.count
        var events = interests
        for file in listeners.map({ $0.file ?? -1 }) + [requests] {
            events.append(pollfd(fd: file, events: Int16(POLLIN), revents: 0))
        }
        guard Glibc.poll(&events, nfds_t(events.count), timeout) > 0 else { return }
        // Listeners come first, because handling a connection may close them.
        for index in events.indices.dropLast().reversed() where events[index].revents != 0 {
            guard index < count else {
                accept(from: listeners[index - count])
                continue
            }
            let connection = connections[index / 2]
            connection.handle(events[index].revents, of: index % 2 == 0 ? .client : .node, &buffer) {
                watch(connection.node)
                applyNodeFaults(to: connection)
            }
            interests.replaceSubrange((index & ~1)...(index | 1), with: connection.interests)
        }
        if events[events.count - 1].revents != 0 { RequestSocket.serve(requests, answer) }
    }

    /// Forwards delayed data that is now due, and returns the milliseconds until more is due.
    private func advanceSlowedConnections() -> Int32 {
        var timeout = Self.tickMilliseconds
        for index in connections.indices where connections[index].hasDelayedData {
            let (connection, now) = (connections[index], Instant.current)
            connection.advance(to: now)
            interests.replaceSubrange(2 * index...2 * index + 1, with: connection.interests)
            guard let due = connection.nextDue, !connection.isClosed else { continue }
            timeout = min(timeout, Int32(clamping: ((due - now).nanoseconds + 999_999) / 1_000_000))
        }
        return timeout
    }

    private func accept(from listener: ClientListener) {
        while let (file, _) = listener.file.flatMap(LoopbackSocket.accept) {
            guard connections.count < connectionLimit else {
                close(file)
                continue
            }
            accepted += 1
            let connection = TappedConnection(accepted: file, id: accepted, listener, ledger: ledger)
            connections.append(connection)
            interests += connection.interests
        }
    }

    private func removeClosedConnections() {
        for connection in connections where connection.isClosed {
            connection.finish()
            if connection.record.activity.opened != nil { write(.closed(connection.record)) }
        }
        connections.removeAll(where: \.isClosed)
        interests = connections.flatMap(\.interests)
        end { fault in fault.connectionFault != nil && !connections.contains { $0.isAffected(fault.id) } }
    }

    private func answer(_ request: ClientRelayControl.Request) -> ClientRelayControl.Answer {
        var answer = ClientRelayControl.Answer()
        switch request {
        case .watch: for node in control.relayedNodes { watch(node) }
        case .begin(let fault): answer.connections = begin(fault).map(\.record)
        case .end(let id, let resets): answer.ended = end(resets: resets) { $0.id == id }
        case .heal: answer.ended = end { fault in !nodes.values.contains { $0.fault == fault.id } }
        case .list, .summary: break
        }
        removeClosedConnections()
        if case .list = request { answer.connections = connections.map(\.record).filter { $0.activity.opened != nil } }
        if case .summary = request { answer.messages = ledger?.summary() }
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
            for index in watchedNode.listeners.indices { watchedNode.listeners[index].close() }
            watchedNode.listeners = process == nil ? [] : ClientListener.all(of: node)
            watchedNode.process = process?.id
        }
        for index in watchedNode.listeners.indices { watchedNode.listeners[index].openIfNodeListens() }
        let wasUp = watchedNode.isUp
        watchedNode.isUp = watchedNode.listeners.contains { $0.file != nil }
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
