import AMQP
import AMQP10
package import Primitives

/// Where a queue with `group-by` finds the key of a message. An AMQP 1.0 message has the key that it would have after
/// a conversion to AMQP 0-9-1, so the protocol of a publisher makes no difference.
package struct GroupKeySource: Hashable, Sendable {
    private enum Location: Hashable, Sendable { case routingKey, header, correlationID, messageID, type, userID, appID }

    private let location: Location
    /// The header with the key. For a property, the header or annotation that stands in for it; empty if none does.
    private let name: Bytes

    /// - Parameter text: the effective `group-by` of a queue, which has one spelling for each source.
    package init?(_ text: String) {
        let header = "header:".utf8
        switch text {
        case "routing-key": self.init(.routingKey, "")
        case "property:correlation_id": self.init(.correlationID, "x-correlation-id")
        case "property:message_id": self.init(.messageID, "x-message-id")
        case "property:type": self.init(.type, ConversionName.type)
        case "property:user_id": self.init(.userID, "")
        case "property:app_id", "property:group_id": self.init(.appID, "")
        default:
            guard text.utf8.starts(with: header), text.utf8.count > header.count else { return nil }
            self.init(.header, String(decoding: text.utf8.dropFirst(header.count), as: UTF8.self))
        }
    }

    private init(_ location: Location, _ name: String) {
        self.location = location
        self.name = Bytes(name)
    }

    /// The key of a stored message; nil if it has none or cannot be read.
    package func key(of envelope: UnsafeRawBufferPointer) -> Bytes? {
        guard let view = try? MessageView(envelope), let key = find(in: view, body: view.body) else { return nil }
        return Bytes(written: { writer in key.forEachByte { writer.write($0) } })
    }

    /// The hash of a message's key, computed without an allocation; nil if the message has no key.
    ///
    /// - Parameter body: the message's body, which a view of an `EnvelopeHead` lacks.
    package func hash(of view: MessageView, body: UnsafeRawBufferPointer, seed: UInt64) -> UInt64? {
        find(in: view, body: body)?.hash(seed: seed)
    }

    func find(in view: MessageView, body: UnsafeRawBufferPointer) -> GroupKey? {
        guard location != .routingKey else { return GroupKey(text: view.routingKey) }
        return name.withUnsafeBytes { name -> GroupKey? in
            if let key = property(in: view.properties) ?? header(name, in: view) { return key }
            return view.format == .amqp10 ? find(name, inSections: body) : nil
        }
    }

    private func property(in raw: UnsafeRawBufferPointer) -> GroupKey? {
        guard location != .header, let fields = try? PropertyFields(raw) else { return nil }
        switch location {
        case .correlationID: return GroupKey(text: fields.correlationID)
        case .messageID: return GroupKey(text: fields.messageID)
        case .type: return GroupKey(text: fields.type)
        case .userID: return GroupKey(text: fields.userID)
        case .appID: return GroupKey(text: fields.appID)
        case .routingKey, .header: return nil
        }
    }

    private func header(_ name: UnsafeRawBufferPointer, in view: MessageView) -> GroupKey? {
        guard !name.isEmpty, view.hasHeaders, let scan = try? PropertyScan(view.properties) else { return nil }
        var found: GroupKey?
        try? scan.forEachHeader(in: view.properties) { key, value in
            if found == nil, key.count == name.count, key.elementsEqual(name) { found = GroupKey(value) }
        }
        return found
    }

    private func find(_ name: UnsafeRawBufferPointer, inSections message: UnsafeRawBufferPointer) -> GroupKey? {
        let position = field(for: name)?.rawValue
        var property: GroupKey?
        var headerKey: GroupKey?
        try? MessageSection.forEach(in: message) { section, value, _ in
            switch section {
            case .properties where position != nil:
                try? value.forEachItem { index, item in if index == position { property = GroupKey(item) } }
            // Application properties follow the annotations, and take precedence as they do in a conversion.
            case .messageAnnotations where name.starts(with: "x-".utf8), .applicationProperties where !name.isEmpty:
                try? value.forEachPair { key, item in
                    if key.contents?.elementsEqual(name) == true { headerKey = GroupKey(item) }
                }
            default: break
            }
        }
        return property ?? headerKey
    }

    private func field(for name: UnsafeRawBufferPointer) -> PropertyField? {
        switch location {
        case .correlationID: .correlationID
        case .messageID: .messageID
        case .userID: .userID
        case .appID: .groupID
        case .header: ItemMapping.extraHeaders.first { $0.name.utf8.elementsEqual(name) }?.field
        case .routingKey, .type: nil
        }
    }
}
