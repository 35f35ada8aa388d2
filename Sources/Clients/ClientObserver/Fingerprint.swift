import AMQP

/// The hashes by which a resent or delivered message is recognized.
struct Fingerprint {
    /// A hash of the body alone.
    var content = 0
    /// A hash of the body, exchange and routing key.
    var body = 0
    /// A hash of the message ID (or else the correlation ID), exchange and routing key.
    var id: Int?
    /// Whether the ID looks random. Libraries and retry loops often generate a new ID for each attempt.
    var hasRandomID = false
    var terms: BodyTerms?
    /// A hash of the body and the ID, which stays the same on any route.
    var identity = 0
    /// A hash of `x-publisher-name`, `x-publishing-id` and the route.
    var publishingID: Int?
    /// How often the message has been dead-lettered from one queue.
    var deaths = 0
    var correlation = 0
    var replyTo: String?
    /// How a finding names the message: by the start of a text body, or else by its ID or its size.
    var example = ""

    /// A library may give each attempt a new ID, and an application a new body, so either one identifies the message.
    var hashes: [Int] { id.map { [body, $0] } ?? [body] }
}

/// Computes a ``Fingerprint`` from a message's content frames.
struct ContentReader {
    private static let exampleLength = 60

    private let route: Int
    private let findsTerms: Bool
    private var hasher = Hasher()
    private var fingerprint = Fingerprint()
    /// Nil before the header.
    private var remaining: UInt64?
    private var size: UInt64 = 0

    /// - Parameter findsTerms: whether to extract ``BodyTerms``, which only a publish needs.
    init(route: Int, findsTerms: Bool) {
        self.route = route
        self.findsTerms = findsTerms
    }

    /// Returns the result after the last frame.
    mutating func read(_ type: FrameType, _ payload: UnsafeRawBufferPointer) -> Fingerprint? {
        if type == .header, remaining == nil, let header = try? ContentHeader(payload: payload) {
            (remaining, size) = (header.bodySize, header.bodySize)
            fingerprint.example = "\(size) bytes"
            readProperties(header.properties)
        } else if type == .body, let rest = remaining {
            hasher.combine(bytes: payload)
            if rest == size, case let start = payload.prefix(Self.exampleLength), start.allSatisfy({ $0 >= 9 }) {
                fingerprint.example = String(decoding: start, as: UTF8.self) + (size > start.count ? "…" : "")
            }
            remaining = rest - min(rest, UInt64(payload.count))
            if findsTerms && payload.count == size { fingerprint.terms = BodyTerms(payload, route: route) }
        }
        guard remaining == 0 else { return nil }
        fingerprint.content = hasher.finalize()
        fingerprint.body = fingerprint.content &+ route
        fingerprint.identity &+= fingerprint.content
        return fingerprint
    }

    private mutating func readProperties(_ encoded: UnsafeRawBufferPointer) {
        guard encoded.count >= 2 else { return }
        let flags = PropertyFlags(rawValue: UInt16(encoded[0]) << 8 | UInt16(encoded[1]))
        guard !flags.isDisjoint(with: [.messageID, .correlationID, .replyTo, .headers]),
            let properties = try? BasicProperties(decoding: encoded)
        else { return }
        fingerprint.replyTo = properties.replyTo.flatMap { $0.isEmpty ? nil : $0 }
        fingerprint.correlation = properties.correlationID?.hashValue ?? 0
        if case .array(let deaths)? = properties.headers?["x-death"] {
            let count = deaths.compactMap { $0.table?["count"]?.integer }.max() ?? 0
            fingerprint.deaths = Int(max(0, min(count, 1_000_000)))
        }
        let number = properties.headers?["x-publishing-id"]?.integer.flatMap { number in
            properties.headers?["x-publisher-name"]?.text.map { "\($0) \(number)" }
        }
        fingerprint.publishingID = number.map { $0.hashValue &+ route }
        let ids = [number, properties.messageID, properties.correlationID]
        guard var id = ids.compactMap(\.self).first(where: { !$0.isEmpty }) else { return }
        fingerprint.identity = id.hashValue
        fingerprint.id = ~fingerprint.identity &+ route
        fingerprint.hasRandomID = id.withUTF8 { UnsafeRawBufferPointer($0).isRandomValue }
        fingerprint.example = id
    }
}
