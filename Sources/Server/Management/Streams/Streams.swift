import Gateway
import Hummingbird
import ManagementFormat
import Primitives
import StreamLog

/// `/api/warren/streams/VHOST/NAME/…` and RabbitMQ's `/api/stream/VHOST/NAME/tracking`: the messages and stored offsets
/// of a stream, and truncating it. Each route also works on a queue's message history.
struct Streams {
    let view: NodeView

    /// The maximum number of messages per response. A response also ends after about 1 MiB of stored messages.
    private static let pageLimit: UInt64 = 1_000

    private struct Tracking: ResponseEncodable {
        var offsets: [String: UInt64]?
        var writers: [String: UInt64]?
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        LostRanges(view: view).addRoutes(to: group)
        let stream = group.group("warren/streams/:vhost/:name")
        stream.get("messages") { request, context in
            try await messages(of: try StreamPath(view, context), request.queryObject)
        }
        stream.get("offsets") { _, context in try await offsets(of: try StreamPath(view, context)) }
        stream.put("offsets/:consumer") { request, context in
            guard let offset = try await request.json(context).wholeNumber("offset") else {
                throw HTTPError(.badRequest, message: "'offset' must be a number, 0 or greater")
            }
            return try await store(offset, context)
        }
        stream.delete("offsets/:consumer") { _, context in try await store(nil, context) }
        stream.post("truncate") { request, context in
            guard let position = try await request.json(context).streamPosition() else {
                throw HTTPError(.badRequest, message: "'offset' or 'timestamp' is required")
            }
            let (removed, status) = try await StreamPath(view, context).runOperation {
                $0.truncate($1, before: position, $2)
            }
            return StreamTruncation(removed: removed, first: status.firstOffset, next: status.nextOffset)
        }
        group.get("stream/:vhost/:name/tracking") { request, context in
            let (offsets, sequences) = try await StreamPath(view, context).runOperation { $0.streamTracking($1, $2) }
            func table(_ numbers: [NamedNumber]) -> [String: UInt64] {
                Dictionary(numbers.map { ($0.name, $0.value) }) { $1 }
            }
            let type = request.query["type"]
            return Tracking(
                offsets: type == "writer" ? nil : table(offsets), writers: type == "offset" ? nil : table(sequences))
        }
    }

    private func messages(of stream: StreamPath, _ query: JSON) async throws -> StreamPage<StreamMessageView> {
        let count = Int(min(try query.wholeNumber("count") ?? 20, Streams.pageLimit))
        let options = try MessageRequest(showing: query)
        let read = try await stream.read(from: try query.streamPosition() ?? .first, limit: count)
        return StreamPage(
            read.records.map { StreamMessageView($0, options) },
            next: read.records.last.map { $0.offset + 1 } ?? read.startOffset, end: read.endOffset)
    }

    private func offsets(of stream: StreamPath) async throws -> StreamOffsets {
        let storedOffset = try await stream.runOperation { $0.streamTracking($1, $2) }.offsets
        let status = try await stream.resolve(.next).status
        return StreamOffsets(
            first: status.firstOffset, next: status.nextOffset,
            stored: storedOffset.map { storedOffset in
                // A stored offset is that of the last message processed. A client can store any number.
                let resumeOffset = storedOffset.value < status.nextOffset ? storedOffset.value + 1 : status.nextOffset
                return StreamOffsets.Position(
                    name: storedOffset.name, offset: storedOffset.value,
                    lag: status.nextOffset - max(resumeOffset, status.firstOffset))
            })
    }

    private func store(_ offset: UInt64?, _ context: ManagementContext) async throws -> Response {
        let consumer = try context.part("consumer")
        try await StreamPath(view, context).runOperation { $0.storeOffset(offset, of: consumer, in: $1, $2) }
        return Response(status: .noContent)
    }
}

extension StreamMessageView {
    fileprivate init(_ record: StreamRecord, _ options: MessageRequest) {
        self.init(offset: record.offset, timestamp: record.time.milliseconds)
        guard let messageView = record.envelope.flatMap({ MessageJSON(envelope: $0, options) }) else {
            unreadable = record.isCompressed ? "part of a compressed sub-batch" : "not a valid message"
            return
        }
        exchange = messageView.exchange
        routing_key = messageView.routing_key
        properties = messageView.properties
        payload = messageView.payload
        payload_encoding = messageView.payload_encoding
        payload_bytes = messageView.payload_bytes
    }
}

extension JSON {
    /// Returns an optional non-negative integer field, which forms send as a string. Throws 400 for any other value.
    func wholeNumber(_ key: String) throws -> UInt64? {
        guard let value = self[key], value != .null else { return nil }
        guard let number = value.writtenInteger, number >= 0 else {
            throw HTTPError(.badRequest, message: "'\(key)' must be a number, 0 or greater")
        }
        return UInt64(number)
    }

    /// The position that the field `offset` or `timestamp` gives; nil if both are absent.
    fileprivate func streamPosition() throws -> StreamPosition? {
        if let time = try wholeNumber("timestamp") {
            guard self["offset"] == nil else {
                throw HTTPError(.badRequest, message: "'offset' and 'timestamp' exclude each other")
            }
            return .time(WallTime(milliseconds: time))
        }
        switch self["offset"] {
        case nil: return nil
        case "first"?: return .first
        case "last"?: return .last
        case "next"?: return .next
        default:
            guard let offset = try? wholeNumber("offset") else {
                throw HTTPError(.badRequest, message: "'offset' must be first, last, next or a number, 0 or greater")
            }
            return .offset(offset)
        }
    }
}
