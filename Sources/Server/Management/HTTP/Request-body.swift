import Gateway
import HTTPTypes
import Hummingbird
import Logging
import ManagementFormat
import NIOCore

extension Request {
    /// The default limit on the JSON values in a body: ten times the longest list of message IDs.
    static let defaultValueLimit = 100_000

    /// Reads the whole body. The user is checked again, because the body may arrive long after the headers.
    ///
    /// - Parameter valueLimit: how many JSON values may be parsed from it.
    /// - Throws: 413 if the body is too large, 503 if it holds up others, 401 if the user has been changed or deleted.
    func bytes(
        _ context: ManagementContext, upTo limit: Int, valueLimit: Int = 0,
        refusal: String = "the request body is larger than"
    ) async throws -> [UInt8] {
        let announced = headers[.contentLength].flatMap { Int($0) }
        let size = announced ?? limit
        let quota = size > BodyQuota.freeBytes ? context.bodyQuota : nil
        if announced != nil { try await quota?.grow(toBytes: 0) }
        @Sendable func read() async throws -> [UInt8] {
            var bytes: [UInt8] = []
            for try await part in body {
                let total = bytes.count + part.readableBytes
                guard max(size, total) <= limit else {
                    throw HTTPError(.contentTooLarge, message: "\(refusal) \(limit) bytes")
                }
                if let quota, total > BodyQuota.freeBytes || size <= BodyQuota.prepaidBytes {
                    try await quota.grow(toBytes: size <= BodyQuota.prepaidBytes ? size : total, of: announced)
                    bytes.reserveCapacity(size)
                }
                part.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
            }
            return bytes
        }
        let bytes = if let quota { try await quota.supervise(read) } else { try await read() }
        let values = BodyQuota.valueCountBound(in: bytes, limit: valueLimit)
        if bytes.count > BodyQuota.freeBytes || values > BodyQuota.freeValues {
            try await context.bodyQuota?.grow(toBytes: bytes.count, values: values)
        }
        try await context.confirmPrincipal()
        return bytes
    }

    /// Parses the body as a JSON object. An empty body or `[]` means `{}`, and `2.0` becomes the integer 2.
    ///
    /// - Throws: 400 if the body is not a JSON object, and the errors of `bytes`.
    func json(_ context: ManagementContext, valueLimit: Int = defaultValueLimit) async throws -> JSON {
        try await exactJSON(context, valueLimit: valueLimit).withWholeNumbers
    }

    /// Like `json(_:)`, but `2.0` stays a floating-point number.
    func exactJSON(
        _ context: ManagementContext, upTo limit: Int? = nil, valueLimit: Int = defaultValueLimit
    ) async throws -> JSON {
        let bytes = try await bytes(context, upTo: limit ?? context.maxUploadSize, valueLimit: valueLimit)
        guard !bytes.isEmpty else { return .object([:]) }
        let problem = "the request body is not a JSON object of the expected form"
        let value: JSON
        do {
            value = try JSONText.value(inBytes: bytes, valueLimit: valueLimit)
        } catch {
            throw HTTPError(.badRequest, message: "\(problem): \(error)")
        }
        if value == [] { return [:] }
        guard case .object = value else { throw HTTPError(.badRequest, message: problem) }
        return value
    }
}

extension JSON {
    /// Returns a required string field. Throws 400 if it is missing or has another type.
    func text(of key: String) throws -> String {
        guard let text = self[key]?.string else { throw HTTPError(.badRequest, message: "'\(key)' must be a string") }
        return text
    }

    /// Returns an optional Boolean field, which some tools send as a string. Throws 400 for any other value.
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
    static func changed(isNew: Bool) -> Response { Response(status: isNew ? .created : .noContent) }

    /// The response to a change that partly has no effect. RabbitMQ's tools expect no body, so the warnings go to the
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
