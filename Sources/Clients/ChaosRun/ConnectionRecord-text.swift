import Bench
import ClientObserver
package import LocalCluster
import ManagementClient
import ManagementFormat
import Primitives

extension ConnectionRecord {
    var isBusy: Bool { end == nil && activity.unconfirmed + activity.unacknowledged > 0 }
    var opened: Double { activity.opened ?? 0 }

    func hit(by fault: FaultRecord) -> Hit? { hits.last { $0.fault == fault.id } }
}

extension [ConnectionRecord] {
    /// The clients of these connections, their nodes, and what they had in flight when the fault hit.
    package func summary(for fault: FaultRecord) -> String {
        guard !isEmpty else { return "no connection" }
        let connectionsByClient = Dictionary(grouping: self) { "\($0.name.printable) on node \($0.node)" }.sorted {
            $0.key < $1.key
        }
        let descriptions = connectionsByClient.prefix(10).map { name, connections in
            let hits = connections.compactMap { $0.hit(by: fault) }
            let details = [
                (connections.count > 1 ? connections.count : 0, "connections"),
                (hits.sum(\.unconfirmed), "unconfirmed"),
                (hits.sum(\.unacknowledged), "unacknowledged"),
            ].filter { $0.0 > 0 }.map { "\($0.withCommas) \($1)" }
            return details.isEmpty ? name : "\(name) (\(details.joined(separator: ", ")))"
        }
        return
            (descriptions
            + (connectionsByClient.count > descriptions.count
                ? ["\(connectionsByClient.count - descriptions.count) more"] : []))
            .listed()
    }
}

extension Sequence {
    func sum(_ value: (Element) -> Int) -> Int { reduce(0) { $0 + value($1) } }
}

extension String {
    /// A connection's name without the counters and IDs that some frameworks change with each connection.
    var withoutCounters: String {
        split { !$0.isLetter && !$0.isNumber }.filter { !$0.allSatisfy(\.isHexDigit) }
            .map { $0.filter(\.isLetter) }.joined(separator: " ")
    }
}

extension Double {
    var withUnit: String { self < 1 ? "\((Swift.max(0, self) * 1_000).fixed(0)) ms" : "\(fixed(1)) s" }
}
