package import ManagementFormat
import Primitives

/// Node names for display: without the host part, unless that would make two of them equal.
package struct NodeNames: Sendable {
    private var short: [String: String] = [:]

    package init(_ nodes: [NodeStatus]) {
        for name in nodes.map(\.name) { short[name] = String(name.prefix { $0 != "@" }) }
        if Set(short.values).count < short.count { short = [:] }
    }

    package subscript(name: String) -> String { (short[name] ?? name).printable }

    /// Joins the names, as in "a, b and c".
    package func list(_ names: [String], _ conjunction: String = "and") -> String {
        names.map { self[$0] }.listed(conjunction)
    }
}
