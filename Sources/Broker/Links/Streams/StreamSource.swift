import AMQP
import Gateway
import Primitives
import Topology

/// The stream settings in a shovel's definition, for a source that may turn out to be a stream.
struct StreamSource: Hashable {
    /// The name of the consumer's argument, and of the header or the annotation with a record's offset.
    static let offsetKey = "x-stream-offset"

    let name: String
    /// A hash of the source's name and the configured start. A stored position belongs to one digest. The URIs are not
    /// included, because they change with passwords and nodes.
    let digest: Int64
    /// A hash of the arguments that select records.
    let filter: Int64
    let hasFilter: Bool
    /// Whether the definition itself says that the source is a stream.
    let isDeclaredAsStream: Bool
    /// How many milliseconds before its own start the shovel begins to read; nil if the definition has a fixed start.
    let startAgeMilliseconds: UInt64?
    /// The fixed start position in the definition.
    let fixedStart: StreamGaps.Start?

    /// Nil for a shovel from an exchange.
    init?(_ shovel: ShovelDefinition) {
        switch shovel.source {
        case .queue(let queue): name = queue
        case .address(let address): name = shovel.source.queue ?? address
        case .exchange: return nil
        }
        let arguments = shovel.consumerArguments
        let start = arguments[StreamSource.offsetKey]
        digest = StreamSource.hash([.string(name), start])
        filter = StreamSource.hash([arguments["x-stream-filter"], arguments["x-stream-match-unfiltered"]])
        hasFilter = arguments["x-stream-filter"] != nil
        isDeclaredAsStream = start != nil || shovel.sourceQueueArguments["x-queue-type"] == "stream"
        switch start {
        case nil, .string("next")?, .string("last")?: startAgeMilliseconds = 0
        case .string(let age)?: startAgeMilliseconds = StreamAge.milliseconds(age)
        default: startAgeMilliseconds = nil
        }
        switch start {
        case .string("first")?: fixedStart = .offset(0)
        case .timestamp(let seconds)?: fixedStart = .time(seconds)
        default: fixedStart = start?.integer.map { .offset($0) }
        }
    }

    private static func hash(_ values: [FieldValue?]) -> Int64 {
        func text(_ value: TopologyValue) -> String {
            if case .list(let items) = value { items.map(text).joined(separator: "\0") } else { value.text }
        }
        let joined = Bytes(text(.list(values.map { $0.map { TopologyValue($0) } ?? .void })))
        return Int64(bitPattern: joined.withUnsafeBytes { StableHash.hash($0) })
    }
}
