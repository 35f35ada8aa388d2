import AMQP
import Primitives

/// Reassembles a message whose frames did not arrive together, by copying its method, properties and body.
struct ContentAssembly {
    private var progress = ContentProgress()
    private(set) var method = Bytes()
    /// Property flags and list.
    private(set) var properties = Bytes()
    private var body: [UInt8] = []

    var isIdle: Bool { progress.isIdle }

    mutating func begin(method payload: UnsafeRawBufferPointer) throws(AMQPError) {
        try progress.method(hasContent: true)
        method = Bytes(copying: payload)
        body.removeAll(keepingCapacity: body.capacity <= 1 << 20)
    }

    /// Adds the header frame, and returns whether the message is complete.
    mutating func header(_ payload: UnsafeRawBufferPointer, maximumBodySize: UInt64) throws(AMQPError) -> Bool {
        let header = try ContentHeader(payload: payload)
        let complete = try progress.header(bodySize: header.bodySize)
        guard header.bodySize <= maximumBodySize else {
            throw AMQPError(.contentTooLarge, "body of \(header.bodySize) bytes", scope: .connection)
        }
        properties = Bytes(copying: header.properties)
        // Cap the reservation, so that a peer cannot exhaust memory by announcing a huge body.
        body.reserveCapacity(Int(min(header.bodySize, 1 << 20)))
        return complete
    }

    /// Adds a body frame, and returns whether the message is complete.
    mutating func body(_ payload: UnsafeRawBufferPointer) throws(AMQPError) -> Bool {
        let complete = try progress.body(count: payload.count)
        body.append(contentsOf: payload)
        return complete
    }

    mutating func takeBody() -> [UInt8] {
        defer { body = [] }
        return body
    }
}
