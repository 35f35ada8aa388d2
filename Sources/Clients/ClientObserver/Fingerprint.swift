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

    /// A library may give each attempt a new ID, and an application a new body, so either one identifies the message.
    var hashes: [Int] { id.map { [body, $0] } ?? [body] }
}

/// Computes a ``Fingerprint`` from a message's content frames.
struct ContentReader {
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
            readID(header.properties)
        } else if type == .body, let rest = remaining {
            hasher.combine(bytes: payload)
            remaining = rest - min(rest, UInt64(payload.count))
            if findsTerms && payload.count == size { fingerprint.terms = BodyTerms(payload, route: route) }
        }
        guard remaining == 0 else { return nil }
        fingerprint.content = hasher.finalize()
        fingerprint.body = fingerprint.content &+ route
        return fingerprint
    }

    private mutating func readID(_ encoded: UnsafeRawBufferPointer) {
        guard encoded.count >= 2 else { return }
        let flags = PropertyFlags(rawValue: UInt16(encoded[0]) << 8 | UInt16(encoded[1]))
        guard !flags.isDisjoint(with: [.messageID, .correlationID]),
            let properties = try? BasicProperties(decoding: encoded),
            var id = [properties.messageID, properties.correlationID].compactMap(\.self).first(where: { !$0.isEmpty })
        else { return }
        fingerprint.id = ~id.hashValue &+ route
        fingerprint.hasRandomID = id.withUTF8 { UnsafeRawBufferPointer($0).isRandomValue }
    }
}
