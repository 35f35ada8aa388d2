import AMQP
package import AMQPClient

extension ConsumeOptions {
    package static func stream(from offset: UInt64?) -> ConsumeOptions {
        ConsumeOptions(arguments: ["x-stream-offset": offset.map { .int64(Int64(clamping: $0)) } ?? .string("first")])
    }
}

extension Delivery {
    /// The header `x-stream-offset`; nil if it is missing, negative or not a 64-bit integer.
    package var streamOffset: UInt64? {
        guard let scan = try? PropertyScan(properties), let base = properties.baseAddress else { return nil }
        var offset: UInt64?
        try? scan.forEachHeader(in: properties) { name, value in
            guard value.byteCount == 9, name.elementsEqual("x-stream-offset".utf8), let start = name.baseAddress else {
                return
            }
            // The value follows the name. It is read in place, because decoding it would allocate.
            let type = start - base + name.count
            guard properties[type] == UInt8(ascii: "l") else { return }
            offset = UInt64(
                exactly: Int64(bigEndian: properties.loadUnaligned(fromByteOffset: type + 1, as: Int64.self)))
        }
        return offset
    }
}
