public import Primitives

/// A key and value that a consumer attaches to a message when it requeues it. Both are opaque to the queue.
public struct Annotation: Hashable, Sendable {
    /// The most bytes that one message's annotations can have, as counted by `size`.
    public static let sizeLimit = 8 << 10

    /// An annotation replaces an earlier one with the same key.
    public let key: Bytes
    public let value: Bytes

    public init(key: Bytes, value: Bytes) {
        self.key = key
        self.value = value
    }

    /// The estimated memory use of the annotation, in bytes.
    public var size: Int { Annotation.overhead + key.count + value.count }

    fileprivate static let overhead = 128
}

extension [Annotation] {
    public var size: Int { reduce(0) { $0 + $1.size } }

    /// Writes a varint count, then each key and value with its length as a varint.
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(count))
        for annotation in self {
            writer.writeLengthPrefixed(annotation.key)
            writer.writeLengthPrefixed(annotation.value)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self = []
        var size = 0
        for _ in 0..<(try reader.readVarint()) {
            let key = Bytes(copying: try reader.readLengthPrefixed(limit: Annotation.sizeLimit))
            append(
                Annotation(key: key, value: Bytes(copying: try reader.readLengthPrefixed(limit: Annotation.sizeLimit))))
            size += self[count - 1].size
            guard size <= Annotation.sizeLimit else { throw .invalid("size of annotations") }
        }
        guard !isEmpty else { throw .invalid("number of annotations") }
    }
}

/// The annotations of a queue's messages. The log entry of a message cannot change, so they are part of the state, and
/// the leader adds them to each delivery.
package struct MessageAnnotations: Sendable {
    /// The maximum total size of one queue's annotations, in bytes. New annotations beyond it are ignored.
    static let sizeLimit = 64 << 20
    private static let marker: UInt8 = 0x41

    /// Iterate only in sorted order, because dictionary order differs between replicas.
    private var byMessage: [Position: [Annotation]] = [:]
    private var size = 0
    private var count = 0

    /// The estimated size of the annotations in a snapshot, where each has about 4 bytes of overhead.
    var approximateSnapshotSize: Int { size - count * (Annotation.overhead - 4) }

    package var isEmpty: Bool { byMessage.isEmpty }

    package subscript(position: Position) -> [Annotation]? { byMessage[position] }

    /// Adds annotations to each of the messages. A message over its size limit loses its oldest annotations.
    /// Later deliveries and dead letters have these annotations, but a backup does not.
    mutating func add(_ new: [Annotation], to run: MessageRun) {
        for offset in 0..<Int(run.count) {
            let position = run.first.advanced(by: offset)
            let old = byMessage[position] ?? []
            var merged = old.filter { existing in !new.contains { $0.key == existing.key } } + new
            while merged.size > Annotation.sizeLimit { merged.removeFirst() }
            guard size + merged.size - old.size <= MessageAnnotations.sizeLimit else { continue }
            size += merged.size - old.size
            count += merged.count - old.count
            byMessage[position] = merged
        }
    }

    mutating func remove(_ run: MessageRun) {
        guard !isEmpty else { return }
        for offset in 0..<Int(run.count) {
            guard let removed = byMessage.removeValue(forKey: run.first.advanced(by: offset)) else { continue }
            size -= removed.size
            count -= removed.count
        }
        if isEmpty { byMessage = [:] }
    }

    /// Writes the annotations to a snapshot. The section is omitted if empty, so that earlier releases can read it.
    func encode(into writer: inout ByteWriter) {
        guard !isEmpty else { return }
        writer.write(MessageAnnotations.marker)
        writer.writeVarint(UInt64(byMessage.count))
        var previous: UInt64 = 0
        for (position, annotations) in byMessage.sorted(by: { $0.key < $1.key }) {
            writer.writeVarint(position.rawValue - previous)
            previous = position.rawValue
            annotations.encode(into: &writer)
        }
    }

    mutating func restore(_ reader: inout ByteReader) throws(DecodingFailure) {
        guard reader.skipMarker(MessageAnnotations.marker) else { return }
        var position: UInt64 = 0
        for _ in 0..<(try reader.readVarint()) {
            let positionDelta = try reader.readVarint()
            guard positionDelta >= 1, positionDelta <= UInt64.max - position else {
                throw .invalid("order of annotations")
            }
            position += positionDelta
            let annotations = try [Annotation](decoding: &reader)
            size += annotations.size
            count += annotations.count
            guard size <= MessageAnnotations.sizeLimit else { throw .invalid("size of annotations") }
            byMessage[Position(rawValue: position)] = annotations
        }
        guard !isEmpty else { throw .invalid("number of annotations") }
    }
}
