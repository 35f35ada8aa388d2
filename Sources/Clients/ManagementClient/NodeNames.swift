package import ManagementFormat
import Primitives

/// Node names for display: without the host part, unless that would make two of them equal.
package struct NodeNames: Sendable {
    private var shortNames: [String: String] = [:]

    package init(_ nodes: [NodeStatus]) {
        for name in nodes.map(\.name) { shortNames[name] = String(name.prefix { $0 != "@" }) }
        if Set(shortNames.values).count < shortNames.count { shortNames = [:] }
    }

    package subscript(name: String) -> String { (shortNames[name] ?? name).printable }

    package func list(_ names: [String], _ conjunction: String = "and") -> String {
        names.map { self[$0] }.listed(conjunction)
    }
}
