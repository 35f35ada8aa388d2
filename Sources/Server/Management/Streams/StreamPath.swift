import Gateway
import Hummingbird
import Primitives
import StreamLog

/// The stream or message history that a request's path names. Every call checks the user's permissions.
struct StreamPath: Sendable {
    /// The result of one read.
    struct ReadBatch: Sendable {
        /// The offset that the requested position stands for.
        var startOffset: UInt64
        /// The offset after the stream's last message.
        var endOffset: UInt64
        /// The list of records is empty only if the position is at or after the stream's end.
        var records: [StreamRecord]
    }

    /// How long a read waits for a replica that has the records.
    private static let readTimeout = Interval.seconds(6)

    let vhost: String
    let name: String
    private let view: NodeView
    private let principal: Principal

    init(_ view: NodeView, _ context: ManagementContext) throws {
        self.view = view
        principal = context.principal
        vhost = try context.part("vhost")
        name = try context.name("name")
    }

    /// Runs an operation on the node's main loop. `start` gets the stream's name.
    func runOperation<Value: Sendable>(
        _ start: @escaping @Sendable (Operations, String, @escaping Operations.Answer<Value>) throws -> Void
    ) async throws -> Value {
        try await view.runOperation(in: vhost, for: principal) { operations, _, answer in
            try start(operations, name, answer)
        }
    }

    func resolve(_ position: StreamPosition) async throws -> (offset: UInt64, status: StreamStatus) {
        try await runOperation { $0.resolve(position, in: $1, $2) }
    }

    /// Reads at most `limit` records, and at most about 1 MiB.
    func read(from position: StreamPosition, limit: Int) async throws -> ReadBatch {
        let (start, end, chunks) = try await runOperation { [timeout = StreamPath.readTimeout + view.failureTimeout] in
            $0.readOnce($1, from: position, timeout: timeout, $2)
        }
        // Converting messages takes time, so it is done here rather than on the broker's loop.
        var records: [StreamRecord] = []
        for chunk in chunks where records.count < limit {
            records += StreamRecord.all(in: chunk, of: name, from: start, limit: limit - records.count)
        }
        return ReadBatch(startOffset: start, endOffset: end, records: records)
    }
}
