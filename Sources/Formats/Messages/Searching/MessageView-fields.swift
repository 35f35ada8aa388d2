import AMQP
import AMQP10
import Primitives

// Single fields of a message in either format. They are read in place, because a search visits millions of messages.
extension MessageView {
    /// Where and why a dead letter failed: its newest death that a consumer caused, or else its newest death. Earlier
    /// deaths may be those of a delay queue, whose exchange also reached queues that handled the message.
    package var origin: (queue: String?, reason: String?) {
        guard case .array(let entries)? = header("x-death")?.decoded else { return firstDeath }
        // Use only the broker's own entries, if there are any. A publisher may have written those after them.
        let brokerDeaths = entries.prefix(deaths > 0 ? deaths : entries.count).compactMap(\.table)
        let death =
            brokerDeaths.first { ["rejected", "delivery_limit"].contains($0["reason"]?.text) } ?? brokerDeaths.first
        func text(_ field: String) -> String? { death?[field]?.text.flatMap { 1...255 ~= $0.utf8.count ? $0 : nil } }
        return (text("queue"), text("reason"))
    }

    /// Where the message first became a dead letter, and why.
    package var firstDeath: (queue: String?, reason: String?) {
        (name(inHeader: "x-first-death-queue"), name(inHeader: "x-first-death-reason"))
    }

    var priorityValue: AMQP10Value? { (try? PropertyFields(properties))?.priority.map { .ubyte($0) } }

    var typeValue: AMQP10Value? {
        AMQP10Value(copying: (try? PropertyFields(properties))?.type) ?? value(ofHeader: ConversionName.type)
    }

    /// Passes the body to `visit`, without the sections that surround it in AMQP 1.0.
    func withPayload<Value>(_ visit: (UnsafeRawBufferPointer) -> Value) -> Value {
        guard format == .amqp10 else { return visit(body) }
        var payload: UnsafeRawBufferPointer?
        var count = 0
        try? MessageSection.forEach(in: body) { section, value, _ in
            guard section == .data || section == .value || section == .sequence else { return }
            payload = value.contents
            count += 1
        }
        if count == 1, let payload { return visit(payload) }
        return withAMQP091 { visit($0.body) }
    }

    func value(of property: PropertyField) -> AMQP10Value? {
        guard format == .amqp10 else { return (try? PropertyFields(properties))?.value(of: property) }
        var found: AMQP10Value?
        try? MessageSection.forEach(in: body) { section, value, _ in
            guard section == .properties else { return }
            try? value.forEachItem { index, item in
                if index == property.rawValue { found = AMQP10Value(simple: item) }
            }
        }
        return found
    }

    /// A header, an application property or a message annotation; nil also for a table or a list.
    func value(ofHeader name: String) -> AMQP10Value? {
        var name = name
        return name.withUTF8 { name in
            var found: AMQP10Value?
            if hasHeaders, let scan = try? PropertyScan(properties) {
                try? scan.forEachHeader(in: properties) { key, value in
                    guard found == nil, key.count == name.count, key.elementsEqual(name) else { return }
                    found = AMQP10Value(simple: value)
                }
            }
            guard found == nil, format == .amqp10 else { return found }
            try? MessageSection.forEach(in: body) { section, value, _ in
                guard section == .messageAnnotations || section == .applicationProperties else { return }
                try? value.forEachPair { key, item in
                    if key.contents?.elementsEqual(name) == true { found = AMQP10Value(simple: item) }
                }
            }
            return found
        }
    }

    private func name(inHeader header: String) -> String? {
        guard case .binary(let bytes)? = value(ofHeader: header), 1...255 ~= bytes.count else { return nil }
        return String(decoding: bytes)
    }
}

extension PropertyFields {
    fileprivate func value(of property: PropertyField) -> AMQP10Value? {
        switch property {
        case .messageID: AMQP10Value(copying: messageID)
        case .userID: AMQP10Value(copying: userID)
        case .replyTo: AMQP10Value(copying: replyTo)
        case .correlationID: AMQP10Value(copying: correlationID)
        case .contentType: AMQP10Value(copying: contentType)
        case .contentEncoding: AMQP10Value(copying: contentEncoding)
        case .groupID: AMQP10Value(copying: appID)
        case .creationTime: timestamp.map { AMQP10Value(seconds: $0) }
        case .to, .subject, .absoluteExpiryTime, .groupSequence, .replyToGroupID: nil
        }
    }
}

extension AMQP10Value {
    /// Filters compare texts by their bytes, so a text needs no validation.
    init?(copying bytes: UnsafeRawBufferPointer?) {
        guard let bytes else { return nil }
        self = .binary(Bytes(copying: bytes))
    }

    fileprivate init?(simple value: HeaderValue) {
        guard !value.isCompound,
            let scalarValue = AMQP10Value(copying: value.stringBytes) ?? value.scalar
                ?? value.decoded.map({ AMQP10Value($0) })
        else { return nil }
        self = scalarValue
    }

    /// A UUID becomes the text that the HTTP API shows for it.
    fileprivate init?(simple value: EncodedValue) {
        let hasFixedSize = (4...9).contains(value.bytes[0] >> 4)
        guard let scalarValue = hasFixedSize ? try? value.decoded() : AMQP10Value(copying: value.contents) else {
            return nil
        }
        if case .uuid(let bits) = scalarValue { self = .string(bits.urn) } else { self = scalarValue }
    }
}
