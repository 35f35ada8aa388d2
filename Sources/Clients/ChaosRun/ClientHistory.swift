import ClientObserver
import LocalCluster

/// The connections of one client, and how it recovered from each fault.
struct ClientHistory: Sendable {
    struct Recovery: Sendable {
        let fault: FaultRecord
        let hit: [ConnectionRecord]
        /// The connections that ended during the fault without the client closing them.
        let lost: [ConnectionRecord]
        /// When the first connection was lost; if none was, when the first was hit.
        let time: Double
        /// The first connection that opened after one had ended.
        let successor: ConnectionRecord?
        /// The seconds until the next message. For a connection that survived, the longest gap between messages.
        let secondsUntilNextMessage: Double?

        /// Whether the lost connections were idle. A connection pool reconnects only when it needs a connection.
        var wasIdle: Bool {
            let quietSince = fault.isLoss ? fault.began : time - 1
            return hadNoUnconfirmedOrConsumer && lost.allSatisfy { $0.activity.lastMessage ?? 0 < quietSince }
        }

        /// Whether the lost connections had neither an unconfirmed message nor a consumer.
        var hadNoUnconfirmedOrConsumer: Bool {
            lost.map(\.activity).allSatisfy {
                $0.isDecoded && $0.unconfirmed + $0.lostPublishes == 0 && $0.subscriptions.values.sum(\.active) == 0
            }
        }

        var secondsUntilReconnect: Double? { successor.map { $0.opened - time } }
    }

    let name: String
    /// Ordered by opening time.
    let connections: [ConnectionRecord]
    let recoveries: [Recovery]

    var nodes: [Int] { Set(connections.map(\.node)).sorted() }

    func total(_ count: (ClientActivity) -> Int) -> Int { connections.sum { count($0.activity) } }

    /// Groups connections by name. A new name belongs to a client that has just lost a connection if it differs only in
    /// counters or IDs, as the names of Spring AMQP do.
    static func all(in run: RunEvidence) -> [ClientHistory] {
        let lastOpenedByName = Dictionary(run.connections.map { ($0.name, $0.opened) }) { $1 }
        var groups: [[ConnectionRecord]] = []
        var groupOfName: [String: Int] = [:]
        // The connections that ended during a fault, and whose names were never used again, the last to end first.
        let unreplaced = run.connections.filter {
            $0.end?.fault != nil && lastOpenedByName[$0.name, default: 0] < $0.end?.time ?? 0
        }
        var unreplacedByKind = Dictionary(
            grouping: unreplaced.sorted { $0.end?.time ?? 0 > $1.end?.time ?? 0 }, by: \.kind)
        for connection in run.connections {
            if groupOfName[connection.name] == nil {
                let kind = connection.kind
                let replaces = unreplacedByKind[kind]?.last?.end?.time ?? .infinity < connection.opened
                let replaced = replaces ? unreplacedByKind[kind]?.popLast() : nil
                groupOfName[connection.name] = replaced.flatMap { groupOfName[$0.name] } ?? groups.count
            }
            let group = groupOfName[connection.name, default: 0]
            if group == groups.count { groups.append([]) }
            groups[group].append(connection)
        }
        return groups.map { ClientHistory($0, faults: run.faults) }
    }

    private init(_ connections: [ConnectionRecord], faults: [FaultRecord]) {
        self.connections = connections
        name = connections.lazy.compactMap(\.activity.name).first ?? connections[0].name
        var connectionsByFault: [Int: [ConnectionRecord]] = [:]
        for connection in connections {
            for hit in connection.hits { connectionsByFault[hit.fault, default: []].append(connection) }
        }
        recoveries = zip(faults, faults.dropFirst().map(\.began) + [.infinity]).compactMap { fault, nextFault in
            guard let hit = connectionsByFault[fault.id] else { return nil }
            let lost = hit.filter { $0.end?.fault == fault.id && $0.end?.isByClient == false }
            let time = lost.compactMap(\.end?.time).min() ?? hit.compactMap { $0.hit(by: fault)?.time }.min() ?? 0
            // A worker has recovered when it consumes again, and not when one of its other connections is back.
            let consumers = hit.filter(\.consumes)
            let busiestConnection = (consumers.isEmpty ? hit : consumers).max { $0.messageCount < $1.messageCount }
            let pause = busiestConnection?.hit(by: fault)?.pause
            // A client may abandon an unresponsive connection without closing it.
            let hasEnded = busiestConnection?.end?.fault == fault.id
            let hasMoved =
                hasEnded || !lost.isEmpty
                || pause == nil && busiestConnection?.activity.lastMessage ?? .infinity < time + 1
            let laterConnections = connections[
                (hasMoved ? connections.firstIndex(openedAfter: time) : connections.count)...]
            let candidates = lost.isEmpty ? laterConnections.prefix { $0.opened < nextFault } : laterConnections
            let successor = (consumers.isEmpty ? nil : candidates.first(where: \.consumes)) ?? candidates.first
            let next = candidates.first { $0.activity.firstMessage != nil && (consumers.isEmpty || $0.consumes) }
            return Recovery(
                fault: fault, hit: hit, lost: lost, time: time, successor: hasEnded && lost.isEmpty ? nil : successor,
                secondsUntilNextMessage: next?.activity.firstMessage.map { $0 - time } ?? (hasEnded ? nil : pause))
        }
    }
}

extension ConnectionRecord {
    var consumes: Bool { activity.subscriptions.keys.contains { $0 != ClientActivity.temporaryQueues } }
    fileprivate var messageCount: Int { activity.published + activity.delivered }

    /// What a connection shares with the one that it replaces. For other protocols, that does not include the name:
    /// client IDs are random, and may not have been read in time.
    fileprivate var kind: [String?] {
        activity.isDecoded ? [listener, activity.library, name.withoutCounters] : [listener]
    }
}

extension [ConnectionRecord] {
    /// A binary search. The connections must be ordered by opening time.
    func firstIndex(openedAfter time: Double) -> Int {
        var range = indices
        while !range.isEmpty {
            let middle = (range.lowerBound + range.upperBound) / 2
            range = self[middle].opened > time ? range.lowerBound..<middle : middle + 1..<range.upperBound
        }
        return range.lowerBound
    }
}
