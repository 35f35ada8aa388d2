import ClientObserver
import Foundation
import Primitives

/// The log of a temporary cluster's client connections, faults and outages. The client relay appends each entry to a
/// file as one line of JSON.
package struct ClientJournal: Sendable {
    /// A time in which a node refused connections.
    package struct Outage: Sendable {
        package let node: Int
        package let began: Double
        package var ended: Double?
    }

    enum Entry: Codable {
        case closed(ConnectionRecord)
        /// Replaces an earlier entry with the same fault ID.
        case fault(FaultRecord)
        case node(Int, isUp: Bool, time: Double)
    }

    /// The number of connections that are always kept apart.
    private static let exactLimit = 20_000

    package static var now: Double { Double(Instant.current.nanoseconds) / 1e9 }

    /// In the order in which their sockets were closed.
    package private(set) var closed: [ConnectionRecord] = []
    package private(set) var open: [ConnectionRecord] = []
    package private(set) var faults: [FaultRecord] = []
    package private(set) var outages: [Outage] = []
    private var bytesRead = 0
    /// The indexes in `closed` of the records that may absorb others, by name and node.
    private var mergeTargets: [String: Int] = [:]

    package init() {}

    /// Reads the entries that were appended since the last call.
    package mutating func update(from relay: ClientRelayControl) throws(LocalFailure) {
        let answer = try relay.ask(.list)
        open = answer.connections
        guard answer.journalLength > bytesRead else { return }
        let file = Glibc.open(relay.journal, O_RDONLY | O_CLOEXEC)
        defer { close(file) }
        guard file >= 0, lseek(file, bytesRead, SEEK_SET) >= 0, let bytes = Files.bytes(from: file) else {
            throw .system("read \(relay.journal)")
        }
        for line in bytes.prefix(answer.journalLength - bytesRead).split(separator: UInt8(ascii: "\n")) {
            guard let entry = try? JSONDecoder().decode(Entry.self, from: Data(line)) else {
                throw .failed("\(relay.journal) is damaged; is its disk full?")
            }
            add(entry)
        }
        bytesRead = answer.journalLength
    }

    /// A client that connects for each message gets one record per second, so that a run of hours fits into memory.
    private mutating func add(_ connection: ConnectionRecord) {
        guard closed.count >= Self.exactLimit, connection.hits.isEmpty, connection.end?.isByClient == true else {
            mergeTargets = [:]
            return closed.append(connection)
        }
        let key = "\(connection.node) \(connection.listener) \(connection.name)"
        guard let index = mergeTargets[key], connection.end?.time ?? 0 < (closed[index].activity.opened ?? 0) + 1 else {
            mergeTargets[key] = closed.count
            return closed.append(connection)
        }
        closed[index].activity.add(connection.activity)
        closed[index].end = connection.end
        closed[index].count += 1
    }

    private mutating func add(_ entry: Entry) {
        switch entry {
        case .closed(let connection): add(connection)
        case .fault(let fault):
            mergeTargets = [:]
            guard let index = faults.lastIndex(where: { $0.id == fault.id }) else { return faults.append(fault) }
            faults[index] = fault
        case .node(let node, false, let time): outages.append(Outage(node: node, began: time))
        case .node(let node, true, let time):
            if let last = outages.lastIndex(where: { $0.node == node && $0.ended == nil }) {
                outages[last].ended = time
            }
        }
    }
}
