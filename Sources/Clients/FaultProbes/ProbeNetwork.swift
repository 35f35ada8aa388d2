import ManagementFormat

/// How the nodes of a local cluster were connected during a measurement, because that affects its figures.
package struct ProbeNetwork: Sendable {
    /// Whether partitions are made in the relay instead of the kernel's packet filter.
    private let cutsInRelay: Bool
    /// The relay's delay in milliseconds, if the nodes use it whatever the fault. Nil if they do not.
    private let latency: UInt32?

    package init(cutsInRelay: Bool, latency: UInt32?) {
        self.cutsInRelay = cutsInRelay
        self.latency = latency
    }

    /// A sentence for reports; nil if nothing came between the nodes.
    func remark(hasCuts: Bool) -> String? {
        if let latency {
            let delay = latency > 0 ? " with a delay of \(latency) ms in each direction" : ""
            return "The nodes talked through Warren's relay\(delay)\(hasCuts ? ", which also cut the network" : "")."
        }
        guard hasCuts else { return nil }
        return cutsInRelay
            ? "The network was cut in Warren's relay. As root, the kernel's packet filter does that."
            : "The network was cut by the kernel's packet filter."
    }

    func json(hasCuts: Bool) -> JSON {
        let method = latency != nil || hasCuts && cutsInRelay ? "relay" : hasCuts ? "packet-filter" : "direct"
        return ["method": .string(method), "latency_ms": .integer(Int64(latency ?? 0))]
    }
}
