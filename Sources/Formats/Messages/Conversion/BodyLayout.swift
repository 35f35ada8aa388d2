import AMQP10
import Primitives

/// The AMQP 1.0 body sections that the body of an AMQP 0-9-1 message represents.
enum BodyLayout: Equatable {
    /// One `data` section.
    case data
    /// Several `data` sections with these lengths.
    case split([Int])
    /// A `value` section with a string.
    case string
    /// A `value` section with a binary value.
    case binary
    case absent
    /// The body is the encoding of a `value` section or of `sequence` sections.
    case encoded

    /// The property `type` of a message whose body is in AMQP 1.0's encoding.
    static let encodedType: StaticString = "amqp-1.0"
    /// Beyond this many sections, the split is not preserved, because their lengths must fit into a header.
    private static let maximumSections = 1_000
    private static let splitPrefix = "data:"

    /// Returns the layout of a message's body, and the bytes that other protocols get, in place.
    static func of(_ message: AMQP10Message) -> (layout: BodyLayout, parts: [UnsafeRawBufferPointer]) {
        switch message.body {
        case .data(let bytes): (message.hasBody ? .data : .absent, [bytes])
        case .joined(let parts): (parts.count <= maximumSections ? .split(parts.map(\.count)) : .data, parts)
        case .encoded(let sections): plainValue(sections).map { ($0.layout, [$0.bytes]) } ?? (.encoded, [sections])
        }
    }

    /// The contents of a single `value` section that holds a string or a binary value.
    static func plainValue(_ sections: UnsafeRawBufferPointer) -> (layout: BodyLayout, bytes: UnsafeRawBufferPointer)? {
        guard let (bytes, isString) = AMQP10Message.Body.encoded(sections).stringOrBinaryValue else { return nil }
        guard isString else { return (.binary, bytes) }
        return bytes.isUTF8 ? (.string, bytes) : nil
    }

    /// Whether `body` consists of a `value` section or of `sequence` sections.
    static func isEncoded(_ body: UnsafeRawBufferPointer) -> Bool {
        guard case .encoded(let sections)? = (try? AMQP10Message(body))?.body else { return false }
        return sections.count == body.count
    }

    /// Parses the header `x-opt-amqp-body`. Returns nil if the header does not match the body.
    init?(header: String, body: UnsafeRawBufferPointer) {
        switch header {
        case "data": self = .data
        case "string" where body.isUTF8: self = .string
        case "binary": self = .binary
        case "none" where body.isEmpty: self = .absent
        case _ where header.hasPrefix(Self.splitPrefix):
            let texts = header.dropFirst(Self.splitPrefix.count).split(separator: ",", maxSplits: Self.maximumSections)
            let lengths = texts.compactMap { UInt32($0) }.map { Int($0) }
            guard !lengths.isEmpty, lengths.count == texts.count, lengths.reduce(0, +) == body.count else { return nil }
            self = .split(lengths)
        default: return nil
        }
    }

    /// The value of the header `x-opt-amqp-body`; nil for an encoded body, which the property `type` marks.
    var header: String? {
        switch self {
        case .data: "data"
        case .split(let lengths): Self.splitPrefix + lengths.map { String($0) }.joined(separator: ",")
        case .string: "string"
        case .binary: "binary"
        case .absent: "none"
        case .encoded: nil
        }
    }

    func appendSections(of body: UnsafeRawBufferPointer, to writer: inout ByteWriter) {
        switch self {
        case .data, .binary:
            writer.writeAMQP10Descriptor(self == .data ? .data : .value)
            writer.writeAMQP10(binary: body)
        case .split(let lengths):
            var start = 0
            for length in lengths {
                BodyLayout.data.appendSections(of: .init(rebasing: body[start..<start + length]), to: &writer)
                start += length
            }
        case .string:
            writer.writeAMQP10Descriptor(.value)
            writer.writeAMQP10(string: body)
        case .absent: break
        case .encoded: writer.write(body)
        }
    }
}

extension UnsafeRawBufferPointer {
    /// Validates the bytes without copying them.
    var isUTF8: Bool {
        allSatisfy { $0 < 0x80 }
            || !transcode(makeIterator(), from: UTF8.self, to: UTF8.self, stoppingOnError: true) { _ in }
    }
}
