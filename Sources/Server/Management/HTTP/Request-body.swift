import Foundation
import Gateway
import HTTPTypes
import Hummingbird
import Logging
import ManagementFormat
import NIOCore

extension Request {
    /// The whole body. It may come long after the head, so the user's rights are looked at again.
    ///
    /// - Throws: 413 for what is too long, 401 for a user who has changed since.
    func bytes(
        _ context: ManagementContext, upTo limit: Int, refusal: String = "the request body is larger than"
    ) async throws -> ByteBuffer {
        let bytes: ByteBuffer
        do {
            bytes = try await body.collect(upTo: limit)
        } catch is NIOTooManyBytesError {
            throw HTTPError(.contentTooLarge, message: "\(refusal) \(limit) bytes")
        }
        try await context.confirmPrincipal()
        return bytes
    }

    /// The body as JSON; an empty one, or an empty list, stands for an object without members. Whole numbers are
    /// integers, however they are written.
    ///
    /// - Throws: 400 for what is no JSON object, and as `bytes`.
    func json(_ context: ManagementContext) async throws -> JSON { try await exactJSON(context).withWholeNumbers }

    /// The same with numbers of the kind that they are written as: `2.0` is none of the integers.
    func exactJSON(_ context: ManagementContext) async throws -> JSON {
        let bytes = try await bytes(context, upTo: context.maxUploadSize)
        guard bytes.readableBytes > 0 else { return .object([:]) }
        let problem = "the request body is not a JSON object of the expected form"
        let value: JSON
        do {
            value = try JSONText.value(in: Data(bytes.readableBytesView))
        } catch {
            throw HTTPError(.badRequest, message: "\(problem): \(error)")
        }
        if value == [] { return [:] }
        guard case .object = value else { throw HTTPError(.badRequest, message: problem) }
        return value
    }
}

extension JSON {
    /// A member that has to be there.
    ///
    /// - Throws: 400 when it is not, or is no text.
    func text(of key: String) throws -> String {
        guard let text = self[key]?.string else { throw HTTPError(.badRequest, message: "'\(key)' must be a string") }
        return text
    }

    /// A member that is a truth value, or one as text, as some tools send it.
    ///
    /// - Throws: 400 when it is anything else.
    func flag(_ key: String) throws -> Bool? {
        switch self[key] {
        case nil, .null?: return nil
        case .bool(let value)?: return value
        case .string(let text)? where Bool(text) != nil: return Bool(text)
        case _?: throw HTTPError(.badRequest, message: "'\(key)' must be true or false")
        }
    }
}

extension Response {
    /// What a change of something by its name is answered with.
    static func changed(isNew: Bool) -> Response { Response(status: isNew ? .created : .noContent) }

    /// The same for a change of which parts have no effect. RabbitMQ's tools expect no body, so the warnings go to the
    /// log, and the first ones into `Warning` headers.
    static func changed(isNew: Bool, warnings: [String], _ context: ManagementContext) -> Response {
        var response = changed(isNew: isNew)
        context.log(warnings: warnings)
        guard let name = HTTPField.Name("Warning") else { return response }
        for warning in warnings.prefix(10) {
            let text = warning.utf8.prefix(300).map { (32..<127).contains($0) && !"\"\\".utf8.contains($0) ? $0 : 63 }
            response.headers.append(HTTPField(name: name, value: "299 - \"\(String(decoding: text, as: UTF8.self))\""))
        }
        return response
    }
}

extension ManagementContext {
    func log(warnings: [String]) {
        for warning in warnings { logger.warning("\(warning)", metadata: ["user": "\(principal.name)"]) }
    }
}
