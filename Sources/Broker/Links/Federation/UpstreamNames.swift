import Primitives
import Topology

/// The names of an exchange link's upstream queue and exchanges. The link stores them before it declares them.
struct UpstreamNames: Equatable {
    /// A link that keeps failing reuses its last number once it has this many.
    static let exchangeLimit = 8

    /// The cluster name in the queue's name. It survives a cluster rename, which would otherwise abandon the queue.
    var cluster: String
    /// The numbers of the internal exchanges that may exist, ascending.
    var exchanges: [Int64] = []
    /// Whether the queue outlives the link, so that a later link needs these names.
    var keepsQueue: Bool

    var stored: TopologyValue {
        .table(["cluster": .string(cluster), "exchanges": .list(exchanges.map { .int($0) }), "kept": .bool(keepsQueue)])
    }

    /// Adds an unused number. It is based on the time, so that it differs from those of a deleted link of this name.
    mutating func addExchange(at time: WallTime) -> Int64 {
        let number = max((exchanges.last ?? 0) + 1, Int64(clamping: time.milliseconds))
        exchanges.append(number)
        return number
    }
}

extension UpstreamNames {
    init?(_ stored: TopologyValue?) {
        guard case .table(let fields)? = stored, case .string(let cluster)? = fields["cluster"],
            case .list(let numbers)? = fields["exchanges"]
        else { return nil }
        self.init(cluster: cluster, keepsQueue: fields["kept"] == .bool(true))
        for case .int(let number) in numbers where number < .max { exchanges.append(number) }
    }
}
