import Foundation
import Hummingbird
import ManagementFormat

/// Writes answers as JSON, members in order of their names, so that equal answers are equal texts. The request gets
/// what it asks for of them; see `ListQuery`.
struct AnswerEncoder: ResponseEncoder {
    /// For what is the same whatever the request asks for.
    static var plain: JSONEncoder {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return encoder
    }

    func encode(_ value: some Encodable, from request: Request, context: some RequestContext) throws -> Response {
        let encoder = AnswerEncoder.plain
        let query = [.get, .head].contains(request.method) ? try ListQuery(request) : nil
        guard let query, !query.isPlain, (value as? any QueriedAnswer)?.isFinal != true else {
            return try encoder.encode(value, from: request, context: context)
        }
        let text = try encoder.encode(value)
        var answer = try JSONText.value(in: text)
        switch answer {
        case .array(let items): answer = try query.apply(items)
        case .object: answer = answer.narrowed(to: query.columns)
        default: break
        }
        return try encoder.encode(answer, from: request, context: context)
    }
}

/// A list that may have been made as the request wants it: then nothing is looked at twice.
protocol QueriedAnswer {
    var isFinal: Bool { get }
}

/// JSON as an answer.
struct JSONAnswer: ResponseEncodable {
    let value: JSON

    func encode(to encoder: any Encoder) throws { try value.encode(to: encoder) }
}

extension JSON {
    /// What a value is as JSON.
    init(of value: some Encodable) throws {
        self = try JSONText.value(in: try JSONEncoder().encode(value))
    }
}
