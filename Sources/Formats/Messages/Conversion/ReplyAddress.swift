import AMQP
import Primitives

/// Converts `reply-to` between a queue's name and its AMQP 1.0 address, `/queues/NAME`.
enum ReplyAddress {
    private static let prefix: StaticString = "/queues/"
    private static let digits: StaticString = "0123456789ABCDEF"

    /// Passes the percent-encoded address of a queue, whose name has at most 255 bytes, to `body`.
    static func withAddress<Value>(
        ofQueue name: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Value
    ) -> Value {
        withUnsafeTemporaryAllocation(byteCount: prefix.utf8CodeUnitCount + 3 * 255, alignment: 1) { address in
            address.copyMemory(from: prefix.bytes)
            var count = prefix.utf8CodeUnitCount
            for byte in name.prefix(255) {
                if isUnreserved(byte) {
                    address[count] = byte
                    count += 1
                } else {
                    address[count] = UInt8(ascii: "%")
                    address[count + 1] = digits.bytes[Int(byte >> 4)]
                    address[count + 2] = digits.bytes[Int(byte & 15)]
                    count += 3
                }
            }
            return body(UnsafeRawBufferPointer(rebasing: address[0..<count]))
        }
    }

    private static func isUnreserved(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case "a"..."z", "A"..."Z", "0"..."9", "-", ".", "_", "~": true
        default: false
        }
    }

    /// Returns the queue of an address `/queues/NAME`, and any other address unchanged.
    static func queueName(of address: String) -> Bytes {
        guard address.utf8.starts(with: prefix.bytes) else { return Bytes(address) }
        var rest = Array(address.utf8).dropFirst(prefix.utf8CodeUnitCount)
        var name: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%"), rest.count >= 2,
                let decoded = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            {
                name.append(decoded)
                rest = rest.dropFirst(2)
            } else {
                name.append(byte)
            }
        }
        return Bytes(name)
    }
}
