import Hummingbird
import ManagementFormat
import NIOCore

/// Encodes responses as JSON with sorted keys, so that the output is deterministic. Applies the request's `ListQuery`.
struct AnswerEncoder: ResponseEncoder {
    func encode(_ value: some Encodable, from request: Request, context: some RequestContext) throws -> Response {
        let query = [.get, .head].contains(request.method) ? try ListQuery(request) : nil
        guard let query, !query.isPlain, let answer = try query.apply(to: value) else {
            return Response(json: try JSON(of: value))
        }
        return Response(json: answer)
    }
}

/// A response to which the `ListQuery` may already have been applied.
protocol PreFilteredAnswer {
    /// The value to which the query has not been applied yet, if any.
    var unqueried: (any Encodable)? { get }
}

extension Response {
    /// A response that ignores column selection, sorting and paging.
    init(json: JSON) { self.init(jsonText: ResponseBody(byteBuffer: ByteBuffer(bytes: json.utf8))) }

    init(jsonText: ResponseBody) {
        self.init(status: .ok, headers: [.contentType: "application/json; charset=utf-8"], body: jsonText)
    }
}

// `ManagementFormat` does not depend on Hummingbird.
extension DefinitionsReport: ResponseEncodable {}
extension HealthView: ResponseEncodable {}
extension JSON: ResponseEncodable {}
extension JournalView: ResponseEncodable {}
extension LoginReport: ResponseEncodable {}
extension MQTTPage: ResponseEncodable {}
extension MQTTRestoreResult: ResponseEncodable {}
extension MQTTSessionView: ResponseEncodable {}
extension MQTTStoreView: ResponseEncodable {}
extension PendingMoves: ResponseEncodable {}
extension QueueLeaders: ResponseEncodable {}
extension RaftState: ResponseEncodable {}
extension RebalanceResult: ResponseEncodable {}
extension RetainedRemoval: ResponseEncodable {}
extension RoutesView: ResponseEncodable {}
extension StopReport: ResponseEncodable {}
extension StreamOffsets: ResponseEncodable {}
extension StreamPage: ResponseEncodable {}
extension StreamTruncation: ResponseEncodable {}
extension TracesView: ResponseEncodable {}
