import Primitives
package import Topology

// As in RabbitMQ, CR and LF are removed from queue and exchange names in declarations, bindings and deletions. All
// other operations accept such names too, because a program that read a name from a file uses it everywhere. Names that
// an older release created with line breaks keep them, and an exact match takes precedence.
extension Topology {
    /// Removes line breaks from the name, unless a queue has exactly this name.
    package func normalizedName(queue name: String, vhost: String) -> String {
        name.hasLineEnds && queue(name, vhost: vhost) == nil ? name.withoutLineEnds : name
    }

    /// Removes line breaks from the name, unless an exchange has exactly this name.
    package func normalizedName(exchange name: String, vhost: String) -> String {
        name.hasLineEnds && exchange(name, vhost: vhost) == nil ? name.withoutLineEnds : name
    }

    /// The default exchange's fallback: looks up the key without its line breaks. Nil if it contains none.
    func queueTarget(forLineEndsIn key: UnsafeRawBufferPointer, in vhost: VirtualHostRef) -> GroupID? {
        let name = key.filter { !String.isLineEnd($0) }
        return name.count < key.count ? Bytes(name).withUnsafeBytes { queueTarget($0, in: vhost) } : nil
    }
}

extension String {
    fileprivate var hasLineEnds: Bool { utf8.contains(where: String.isLineEnd) }
    fileprivate var withoutLineEnds: String { String(decoding: utf8.filter { !String.isLineEnd($0) }, as: UTF8.self) }

    fileprivate static func isLineEnd(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r")
    }
}
