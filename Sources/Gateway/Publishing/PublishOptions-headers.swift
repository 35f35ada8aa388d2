import AMQP
import Primitives
import QuorumQueue
import Topology

/// What headers ask of the queues:
///
/// - `x-delay`: milliseconds until the message can be delivered, as for RabbitMQ's delayed message exchange. It may be
///   a number of any type, or decimal text; other values are ignored;
/// - `x-publisher-name` and `x-publishing-id`: a queue drops, and confirms, what does not have a higher id than all
///   before it of that name, so that a publisher may send again what it does not know the fate of, even after a crash.
///   The number is stored negative, and a negative one asks for nothing.
extension PublishOptions {
    /// Reads the publish options among the headers.
    ///
    /// - Parameter trace: gets the name of the message's trace, if there is one.
    /// - Throws: for one half of a publisher's name and id, or another type than string and whole number.
    init(
        headers scan: PropertyScan, in properties: UnsafeRawBufferPointer, trace: inout String?
    ) throws(Refusal) {
        self.init()
        var name: FieldValue?
        var id: FieldValue?
        func note(_ header: UnsafeRawBufferPointer, _ value: HeaderValue) {
            // Most headers are somebody else's: their length says so.
            switch header.count {
            case 7 where header.elementsEqual("x-delay".utf8):
                if let delay = value.decoded?.milliseconds, delay > 0 { self.delay = UInt64(delay) }
            case 7 where header.elementsEqual("x-trace".utf8): trace = value.traceName
            case 15 where header.elementsEqual("x-publishing-id".utf8): id = value.decoded
            case 16 where header.elementsEqual("x-publisher-name".utf8): name = value.decoded
            default: break
            }
        }
        do { try scan.forEachHeader(in: properties, note) } catch { throw .malformed(error.text) }
        guard name != nil || id != nil else { return }
        // As a queue stores it: the message comes back with the headers that it was delivered with.
        if name?.text != nil, let number = id?.integer, number < 0 { return }
        guard let name = name?.text, let number = id?.integer, number >= 0 else {
            throw .invalid(
                "invalid message: 'x-publisher-name' must be a string and 'x-publishing-id' an integer")
        }
        publishingID = PublishingID(
            publisher: Bytes(name).withUnsafeBytes { StableHash.hash($0) }, number: UInt64(number))
    }
}

extension FieldValue {
    /// The whole milliseconds that a number or decimal text stands for; nil for any other value.
    fileprivate var milliseconds: Int64? {
        switch self {
        case .float(let value): FieldValue.truncated(Double(value))
        case .double(let value): FieldValue.truncated(value)
        case .decimal(let scale, let value): (0..<scale).reduce(Int64(value)) { rest, _ in rest / 10 }
        case .string(let text): FieldValue.milliseconds(in: text)
        case .bytes(let bytes): FieldValue.milliseconds(in: String(decoding: bytes))
        default: integer
        }
    }

    private static func milliseconds(in text: String) -> Int64? {
        if let exact = Int64(text) { return exact }
        // `Double` would also accept hexadecimal numbers and words such as "inf".
        guard text.utf8.allSatisfy({ "0123456789+-.eE".utf8.contains($0) }) else { return nil }
        return Double(text).flatMap { truncated($0) }
    }

    private static func truncated(_ value: Double) -> Int64? {
        guard value.isFinite, value >= 0 else { return nil }
        return value < 0x1p63 ? Int64(value) : .max
    }
}
