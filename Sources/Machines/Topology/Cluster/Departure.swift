package import Primitives

/// Keeps new groups off a node that is about to be removed, which would otherwise attract them as the emptiest node.
///
/// A departure is a global parameter that holds its expiry time. It expires unless it is renewed, so an abandoned
/// removal needs no cleanup. A wrong clock only changes where groups are placed.
package enum Departure {
    package static let parameterPrefix = "internal_departure_"
    fileprivate static let durationMilliseconds: UInt64 = 60_000
    fileprivate static let renewalMilliseconds: UInt64 = 10_000

    static func parameter(of node: NodeID) -> String { "\(parameterPrefix)\(node.rawValue)" }
}

extension Topology {
    package func isDeparting(_ node: NodeID, at time: WallTime) -> Bool { box.state.isDeparting(node, at: time) }

    /// The command that begins or renews a departure; nil if no renewal is due.
    package func departure(of node: NodeID, at time: WallTime) -> TopologyCommand? {
        let end = time.milliseconds + Departure.durationMilliseconds
        let isRecent = isDeparting(node, at: WallTime(milliseconds: end - Departure.renewalMilliseconds))
        guard !isRecent else { return nil }
        return .setParameter(name: Departure.parameter(of: node), .int(Int64(clamping: end)))
    }
}

extension TopologyState {
    func isDeparting(_ node: NodeID, at time: WallTime) -> Bool {
        guard rules.hasZones,
            case .int(let end)? = parameters[Bytes(Departure.parameter(of: node))]?.value
        else { return false }
        return time.milliseconds < UInt64(clamping: end)
    }

    mutating func endDeparture(of node: NodeID) {
        if rules.hasZones { parameters[Bytes(Departure.parameter(of: node))] = nil }
    }
}
