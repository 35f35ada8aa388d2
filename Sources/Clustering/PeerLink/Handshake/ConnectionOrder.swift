package import Primitives

/// Keeps a connection whose handshake ends late from replacing a newer connection of the same node.
///
/// A node dials again only after it has abandoned its previous connection, but the last bytes of that handshake can
/// still arrive afterwards. The local node therefore numbers connections when their handshakes begin. The dialler's own
/// attempt counter cannot be used, because it is rolled back when a virtual machine is restored with its memory.
package struct ConnectionOrder: Sendable {
    private var lastNumber: UInt64 = 0
    /// The number of the newest connection established with each node, even if it has closed since.
    private var newest: [NodeID: UInt64] = [:]
    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    package var planted = BugSwitch()

    package init() {}

    /// Returns the number of a connection whose handshake begins now. Numbers start at 1.
    package mutating func begin() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    /// Decides whether a connection whose handshake has ended may open, replacing the node's current one.
    ///
    /// - Returns: false if a newer connection has opened. The caller must close this one without reading from it.
    package mutating func open(_ number: UInt64, with node: NodeID) -> Bool {
        invariant(number >= 1 && number <= lastNumber, "a connection's number comes from `begin`")
        guard number > newest[node, default: 0] || planted(.lateConnectionOpens) else { return false }
        newest[node] = number
        return true
    }
}
