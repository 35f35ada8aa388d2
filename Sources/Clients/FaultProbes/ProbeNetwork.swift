import ManagementFormat

/// How the nodes of a local cluster were connected during a measurement, which affects the results.
package struct ProbeNetwork: Sendable {
    /// The relay's delay in milliseconds. Nil if the nodes do not use the relay.
    let latency: UInt32?
    var isRelayed: Bool { latency != nil }

    package init(latency: UInt32?) { self.latency = latency }

    /// A sentence for reports; nil if neither the relay nor the packet filter was used.
    func remark(hasCuts: Bool) -> String? {
        if let latency {
            let delay = latency > 0 ? " with a delay of \(latency) ms in each direction" : ""
            return "The nodes talked through Warren's relay\(delay)\(hasCuts ? ", which also cut the network" : "")."
        }
        return hasCuts ? "The network was cut by the kernel's packet filter." : nil
    }

    func json(hasCuts: Bool) -> JSON {
        let method = isRelayed ? "relay" : hasCuts ? "packet-filter" : "direct"
        return ["method": .string(method), "latency_ms": .integer(Int64(latency ?? 0))]
    }
}
