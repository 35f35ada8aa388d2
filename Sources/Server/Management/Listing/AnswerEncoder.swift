import Foundation
import Hummingbird
import ManagementFormat

/// Encodes responses as JSON with sorted keys, so that the output is deterministic. Applies the request's `ListQuery`.
struct AnswerEncoder: ResponseEncoder {
    /// The encoder for responses that ignore column selection, sorting and paging.
    static var plain: JSONEncoder {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return encoder
    }

    func encode(_ value: some Encodable, from request: Request, context: some RequestContext) throws -> Response {
        let encoder = AnswerEncoder.plain
        let query = [.get, .head].contains(request.method) ? try ListQuery(request) : nil
        guard let query, !query.isPlain, let answer = try query.apply(to: value) else {
            return try encoder.encode(value, from: request, context: context)
        }
        return try encoder.encode(answer, from: request, context: context)
    }
}

/// A response to which the `ListQuery` may already have been applied.
protocol PreFilteredAnswer {
    /// The value to which the query has not been applied yet, if any.
    var unqueried: (any Encodable)? { get }
}

struct JSONAnswer: ResponseEncodable {
    let value: JSON

    func encode(to encoder: any Encoder) throws { try value.encode(to: encoder) }
}

extension JSON {
    init(of value: some Encodable) throws {
        self = try JSONText.value(inBytes: try JSONEncoder().encode(value))
    }
}
