import AMQP
import Gateway
import Primitives
import StreamLog
import StreamProtocol

extension StreamCode {
    init(_ refusal: Refusal) {
        switch refusal {
        case .forbidden: self = .accessRefused
        case .notFound: self = .streamDoesNotExist
        case .unavailable: self = .streamNotAvailable
        case .reserved, .locked, .invalid, .conflict, .needed, .notAllowed, .unsupported, .malformed:
            self = .preconditionFailed
        }
    }
}

extension StreamPosition {
    init(_ specification: StreamOffsetSpecification) {
        switch specification {
        case .first: self = .first
        case .last: self = .last
        case .next: self = .next
        case .offset(let offset): self = .offsetOrNext(min(offset, StreamChunk.offsetLimit))
        case .timestamp(let time): self = .time(WallTime(milliseconds: UInt64(clamping: time)))
        }
    }
}

extension StreamChunkHeader {
    init(_ chunk: StreamChunk) {
        self.init()
        entryCount = UInt16(clamping: chunk.entryCount)
        recordCount = UInt32(clamping: chunk.recordCount)
        timestamp = Int64(clamping: chunk.time.milliseconds)
        epoch = chunk.epoch
        firstOffset = chunk.firstOffset
        checksum = chunk.checksum
        dataLength = UInt32(chunk.data.count)
        // RabbitMQ's trailer holds a type byte, a length byte, the publisher's reference and its sequence.
        trailerLength = chunk.referenceLength == 0 ? 0 : 10 + UInt32(chunk.referenceLength)
    }
}

extension StreamStatus {
    /// The values of a StreamStats response, which are -1 for an empty stream.
    var statistics: [StreamResponse.Statistic] {
        [
            ("first_chunk_id", firstOffset), ("last_chunk_id", lastChunkOffset),
            ("committed_chunk_id", lastChunkOffset),
            ("committed_offset", nextOffset &- 1),
        ].map { StreamResponse.Statistic($0.0, recordCount == 0 ? -1 : Int64(clamping: $0.1)) }
    }
}

extension ChunkSubscription.Request {
    /// Reads the filter and the consumer group from the properties of a Subscribe frame.
    mutating func apply(_ streamProperties: [StreamProperty]) {
        properties = streamProperties.map { ($0.key, $0.value) }
        let values = streamProperties.filter { $0.key.hasPrefix("filter.") }.map { Bytes($0.value) }
        if !values.isEmpty {
            filter = StreamFilter(
                values: values, matchesUnfiltered: streamProperties["match-unfiltered"]?.lowercased() == "true")
        }
        guard streamProperties["single-active-consumer"]?.lowercased() == "true" else { return }
        group = streamProperties["name"] ?? ""
        superStream = streamProperties["super-stream"]
    }
}

/// Converts the arguments of Create to queue arguments. As in RabbitMQ, unknown keys are ignored.
func queueArguments(_ streamProperties: [StreamProperty]) -> FieldTable {
    var arguments = FieldTable()
    for key in ["max-age", "queue-leader-locator"] {
        if let text = streamProperties[key] { arguments["x-" + key] = .string(text) }
    }
    for key in [
        "max-length-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes", "initial-cluster-size",
        "stream-initial-offset",
    ] {
        // Text that is not a number is passed on, for the gateway to refuse.
        if let text = streamProperties[key] {
            arguments["x-" + key] = Int64(text).map(FieldValue.int64) ?? .string(text)
        }
    }
    return arguments
}
