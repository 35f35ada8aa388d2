import ManagementFormat
import StreamLog

/// The stored offsets and the publisher sequences of a stream.
struct StreamTracking: Equatable, Sendable {
    var offsets: [String: UInt64] = [:]
    var sequences: [String: UInt64] = [:]

    func changes(since earlier: StreamTracking) -> StreamTracking {
        StreamTracking(
            offsets: offsets.filter { earlier.offsets[$0.key] != $0.value },
            sequences: sequences.filter { earlier.sequences[$0.key] != $0.value })
    }

    /// A backup part without chunks that carries the offsets and sequences.
    func part(at offset: UInt64) -> StreamBackupPart {
        func list(_ numbers: [String: UInt64]) -> [NamedNumber] {
            numbers.sorted { $0.key < $1.key }.map { NamedNumber(name: $0.key, value: $0.value) }
        }
        var part = StreamBackupPart([], orAt: offset)
        part.storedOffsets = list(offsets)
        part.sequences = list(sequences)
        return part
    }
}

extension StreamTracking {
    /// Reads RabbitMQ's `/api/stream/VHOST/NAME/tracking`.
    init(tracking: JSON) {
        func numbers(_ name: String) -> [String: UInt64] {
            (tracking[name]?.members ?? [:]).compactMapValues { $0.integer.flatMap { UInt64(exactly: $0) } }
        }
        self.init(offsets: numbers("offsets"), sequences: numbers("writers"))
    }
}
