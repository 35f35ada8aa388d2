import AMQP
import Primitives

/// A piece of work whose cost must grow no faster than its size, and that must not stall the event loop.
///
/// Where a single operation should cost the same however much the node holds, the number of operations grows with the
/// size as well. So every row has the same limit.
struct GrowthRow {
    /// The part of a row that is measured.
    typealias Work = () throws -> Void

    let name: String
    /// The larger of the two sizes at which processor time is measured.
    let size: Int
    /// The larger of the two sizes at which instructions are counted.
    let reducedSize: Int
    /// Brings a new node into the row's initial state for a size, and returns the work.
    let prepare: (GrowthBench, Int) throws -> Work

    init(_ name: String, _ size: Int, reduced: Int, _ prepare: @escaping (GrowthBench, Int) throws -> Work) {
        self.name = name
        self.size = size
        reducedSize = reduced
        self.prepare = prepare
    }

    static var all: [GrowthRow] { routing + messages + transactions + metadata }

    static func body(_ size: Int = 16) -> Bytes { Bytes([UInt8](repeating: 120, count: size)) }

    static func names(_ count: Int, prefix: String = "q") -> [String] { (0..<count).map { "\(prefix)\($0)" } }

    static func declare(_ queue: String, _ arguments: FieldTable = [:]) -> Method {
        .queueDeclare(QueueDeclare(queue: queue, durable: true, arguments: arguments))
    }

    /// Returns a client in confirm mode that has declared the queue `q`.
    static func publisher(_ bench: GrowthBench, channels: UInt16 = 1, _ arguments: FieldTable = [:]) throws
        -> GrowthClient
    {
        let client = try bench.connect(channels: channels)
        try client.ask(declare("q", arguments))
        try client.ask(.confirmSelect(ConfirmSelect()))
        return client
    }
}
