import Primitives

package enum AMQP10Role: Hashable, Sendable {
    case sender, receiver

    init(_ fields: inout FieldReader) throws(DecodingFailure) {
        self = try fields.required(fields.flag("role"), "role") ? .receiver : .sender
    }

    var value: AMQP10Value { .boolean(self == .receiver) }
}

/// Whether a sender settles its deliveries before it sends them.
package enum SenderSettleMode: UInt8, Sendable { case unsettled, settled, mixed }

/// Whether a receiver settles a delivery with its outcome, or only after the sender has.
package enum ReceiverSettleMode: UInt8, Sendable { case first, second }

package struct Terminus: Hashable, Sendable {
    package var address: String?
    /// What survives a restart: 0 nothing, 1 the terminus configuration, 2 also its unsettled deliveries.
    package var durability: UInt32 = 0
    /// Nil for the default, `session-end`.
    package var expiryPolicy: String?
    /// In seconds.
    package var timeout: UInt32 = 0
    /// Whether the peer is asked to create a node and choose its address.
    package var isDynamic = false
    package var dynamicNodeProperties: [AMQP10Value.Pair] = []
    package var capabilities: [String] = []

    package init(address: String? = nil) { self.address = address }

    /// Reads the fields that sources and targets begin with. Their capabilities are at different positions.
    fileprivate init(_ fields: inout FieldReader) throws(DecodingFailure) {
        address = try fields.text("address")
        durability = try fields.number("durable") ?? 0
        expiryPolicy = try fields.text("expiry-policy")
        timeout = try fields.number("timeout") ?? 0
        isDynamic = try fields.flag("dynamic") ?? false
        dynamicNodeProperties = try fields.map("dynamic-node-properties")
    }

    fileprivate func write(to fields: inout FieldWriter) {
        fields.string(address)
        fields.uint(durability == 0 ? nil : durability)
        fields.symbol(expiryPolicy)
        fields.uint(timeout == 0 ? nil : timeout)
        fields.flag(isDynamic)
        fields.map(dynamicNodeProperties)
    }
}

package struct SourceTerminus: Hashable, Sendable {
    package var terminus: Terminus
    /// `move` or `copy`.
    package var distributionMode: String?
    /// The filters by name. A sender's `attach` must list only the filters that it applies.
    package var filters: [AMQP10Value.Pair] = []
    package var defaultOutcome: DeliveryState?
    package var outcomes: [String] = []

    package init(_ terminus: Terminus) { self.terminus = terminus }

    fileprivate init(_ fields: inout FieldReader) throws(DecodingFailure) {
        guard fields.type == .source else { throw fields.unexpected(as: "a source") }
        terminus = try Terminus(&fields)
        distributionMode = try fields.text("distribution-mode")
        filters = try fields.map("filter")
        defaultOutcome = try fields.composite(DeliveryState.init)
        outcomes = try fields.symbols("outcomes")
        terminus.capabilities = try fields.symbols("capabilities")
    }

    fileprivate func write(to fields: inout FieldWriter) {
        terminus.write(to: &fields)
        fields.symbol(distributionMode)
        fields.map(filters)
        fields.state(defaultOutcome)
        fields.symbols(outcomes)
        fields.symbols(terminus.capabilities)
    }
}

package enum TargetTerminus: Hashable, Sendable {
    case node(Terminus)
    case coordinator(capabilities: [String])

    fileprivate init(_ fields: inout FieldReader) throws(DecodingFailure) {
        switch fields.type {
        case .target:
            var terminus = try Terminus(&fields)
            terminus.capabilities = try fields.symbols("capabilities")
            self = .node(terminus)
        case .coordinator: self = .coordinator(capabilities: try fields.symbols("capabilities"))
        default: throw fields.unexpected(as: "a target")
        }
    }

    fileprivate func write(to writer: inout ByteWriter) {
        switch self {
        case .node(let terminus):
            writer.writeComposite(.target) {
                terminus.write(to: &$0)
                $0.symbols(terminus.capabilities)
            }
        case .coordinator(let capabilities): writer.writeComposite(.coordinator) { $0.symbols(capabilities) }
        }
    }
}

extension Performative {
    /// The `attach` performative. Its `unsettled` map, for resumed links, is not decoded.
    package struct Attach: Hashable, Sendable {
        package var name: String
        package var handle: UInt32
        package var role: AMQP10Role
        package var senderSettleMode = SenderSettleMode.mixed
        package var receiverSettleMode = ReceiverSettleMode.first
        /// A peer refuses a link by omitting its own terminus from its `attach`.
        package var source: SourceTerminus?
        package var target: TargetTerminus?
        /// Required if the role is sender.
        package var initialDeliveryCount: UInt32?
        /// In bytes; 0 for no limit.
        package var maximumMessageSize: UInt64 = 0
        package var extensions = Extensions()

        package init(name: String, handle: UInt32, role: AMQP10Role) {
            self.name = name
            self.handle = handle
            self.role = role
        }

        init(_ fields: inout FieldReader) throws(DecodingFailure) {
            name = try fields.required(fields.text("name"), "name")
            handle = try fields.required(fields.number("handle"), "handle")
            role = try AMQP10Role(&fields)
            senderSettleMode = try fields.choice("snd-settle-mode") ?? .mixed
            receiverSettleMode = try fields.choice("rcv-settle-mode") ?? .first
            source = try fields.composite(SourceTerminus.init)
            target = try fields.composite(TargetTerminus.init)
            try fields.skip(2)
            initialDeliveryCount = try fields.number("initial-delivery-count")
            maximumMessageSize = try fields.number("max-message-size") ?? 0
            extensions = try Extensions(&fields)
        }

        func write(to fields: inout FieldWriter) {
            fields.string(name)
            fields.uint(handle)
            fields.value(role.value)
            fields.value(.ubyte(senderSettleMode.rawValue))
            fields.value(.ubyte(receiverSettleMode.rawValue))
            fields.field(source) { $0.writeComposite(.source, $1.write) }
            fields.field(target) { $1.write(to: &$0) }
            fields.skip(2)
            fields.uint(initialDeliveryCount)
            fields.value(maximumMessageSize == 0 ? nil : .ulong(maximumMessageSize))
            extensions.write(to: &fields)
        }
    }
}
