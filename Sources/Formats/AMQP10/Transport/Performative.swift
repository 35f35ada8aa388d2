import Primitives

/// The body of a frame other than a transfer (part 2 of the specification).
package enum Performative: Hashable, Sendable {
    case open(Open)
    case begin(Begin)
    case attach(Attach)
    case flow(Flow)
    case disposition(Disposition)
    /// - Parameter isClosed: false if the peer means to resume the link.
    case detach(handle: UInt32, isClosed: Bool, AMQP10Error?)
    case end(AMQP10Error?)
    case close(AMQP10Error?)

    init(_ fields: inout FieldReader) throws(DecodingFailure) {
        switch fields.type {
        case .open: self = .open(try Open(&fields))
        case .begin: self = .begin(try Begin(&fields))
        case .attach: self = .attach(try Attach(&fields))
        case .flow: self = .flow(try Flow(&fields))
        case .disposition: self = .disposition(try Disposition(&fields))
        case .detach:
            self = .detach(
                handle: try fields.required(fields.number("handle"), "handle"),
                isClosed: try fields.flag("closed") ?? false, try fields.composite(AMQP10Error.init))
        case .end: self = .end(try fields.composite(AMQP10Error.init))
        case .close: self = .close(try fields.composite(AMQP10Error.init))
        default: throw fields.unexpected(as: "a performative")
        }
    }

    func write(to writer: inout ByteWriter) {
        switch self {
        case .open(let open): writer.writeComposite(.open, open.write)
        case .begin(let begin): writer.writeComposite(.begin, begin.write)
        case .attach(let attach): writer.writeComposite(.attach, attach.write)
        case .flow(let flow): writer.writeComposite(.flow, flow.write)
        case .disposition(let disposition): writer.writeComposite(.disposition, disposition.write)
        case .detach(let handle, let isClosed, let error):
            writer.writeComposite(.detach) {
                $0.uint(handle)
                $0.flag(isClosed)
                $0.error(error)
            }
        case .end(let error): writer.writeComposite(.end) { $0.error(error) }
        case .close(let error): writer.writeComposite(.close) { $0.error(error) }
        }
    }

    /// The capabilities and properties that each end of a connection, session or link announces.
    package struct Extensions: Hashable, Sendable {
        package var offered: [String] = []
        package var desired: [String] = []
        package var properties: [AMQP10Value.Pair] = []

        package init() {}

        init(_ fields: inout FieldReader) throws(DecodingFailure) {
            offered = try fields.symbols("offered-capabilities")
            desired = try fields.symbols("desired-capabilities")
            properties = try fields.map("properties")
        }

        func write(to fields: inout FieldWriter) {
            fields.symbols(offered)
            fields.symbols(desired)
            fields.map(properties)
        }
    }

    /// The `open` performative. Its locales are not decoded.
    package struct Open: Hashable, Sendable {
        package var containerID: String
        package var hostname: String?
        package var maximumFrameSize = UInt32.max
        package var channelMaximum = UInt16.max
        /// In milliseconds; 0 for none. The sender expects a frame at least this often.
        package var idleTimeout: UInt32 = 0
        package var extensions = Extensions()

        package init(containerID: String) { self.containerID = containerID }

        init(_ fields: inout FieldReader) throws(DecodingFailure) {
            containerID = try fields.required(fields.text("container-id"), "container-id")
            hostname = try fields.text("hostname")
            maximumFrameSize = try fields.number("max-frame-size") ?? .max
            channelMaximum = try fields.number("channel-max") ?? .max
            idleTimeout = try fields.number("idle-time-out") ?? 0
            try fields.skip(2)
            extensions = try Extensions(&fields)
        }

        func write(to fields: inout FieldWriter) {
            fields.string(containerID)
            fields.string(hostname)
            fields.uint(maximumFrameSize)
            fields.value(.ushort(channelMaximum))
            fields.uint(idleTimeout == 0 ? nil : idleTimeout)
            fields.skip(2)
            extensions.write(to: &fields)
        }
    }

    package struct Begin: Hashable, Sendable {
        /// Set only in the reply to the peer's `begin`.
        package var remoteChannel: UInt16?
        package var nextOutgoingID: UInt32
        package var incomingWindow: UInt32
        package var outgoingWindow: UInt32
        package var handleMaximum = UInt32.max
        package var extensions = Extensions()

        package init(nextOutgoingID: UInt32, incomingWindow: UInt32, outgoingWindow: UInt32) {
            self.nextOutgoingID = nextOutgoingID
            self.incomingWindow = incomingWindow
            self.outgoingWindow = outgoingWindow
        }

        init(_ fields: inout FieldReader) throws(DecodingFailure) {
            remoteChannel = try fields.number("remote-channel")
            nextOutgoingID = try fields.required(fields.number("next-outgoing-id"), "next-outgoing-id")
            incomingWindow = try fields.required(fields.number("incoming-window"), "incoming-window")
            outgoingWindow = try fields.required(fields.number("outgoing-window"), "outgoing-window")
            handleMaximum = try fields.number("handle-max") ?? .max
            extensions = try Extensions(&fields)
        }

        func write(to fields: inout FieldWriter) {
            fields.value(remoteChannel.map(AMQP10Value.ushort))
            for number in [nextOutgoingID, incomingWindow, outgoingWindow, handleMaximum] { fields.uint(number) }
            extensions.write(to: &fields)
        }
    }
}

/// The reason for which a link, a session or a connection ends, or for which a message is rejected.
package struct AMQP10Error: Error, Hashable, Sendable {
    /// A symbol such as `amqp:not-found`.
    package var condition: String
    package var description: String?
    package var info: [AMQP10Value.Pair]

    package init(_ condition: String, _ description: String? = nil, info: [AMQP10Value.Pair] = []) {
        self.condition = condition
        self.description = description
        self.info = info
    }

    init(_ fields: inout FieldReader) throws(DecodingFailure) {
        guard fields.type == .error else { throw fields.unexpected(as: "an error") }
        condition = try fields.required(fields.text("condition"), "condition")
        description = try fields.text("description")
        info = try fields.map("info")
    }
}

extension FieldWriter {
    mutating func error(_ error: AMQP10Error?) {
        field(error) { writer, error in
            writer.writeComposite(.error) {
                $0.symbol(error.condition)
                $0.string(error.description)
                $0.map(error.info)
            }
        }
    }
}
