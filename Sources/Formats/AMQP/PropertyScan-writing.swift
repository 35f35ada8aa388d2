public import Primitives

// Rewrites scanned properties. All bytes that the broker does not change stay as the publisher sent them.
extension PropertyScan {
    /// Appends the scanned properties with these headers set.
    public func write(
        _ raw: UnsafeRawBufferPointer, settingHeaders values: [(name: StaticString, value: Int64)],
        into writer: inout ByteWriter
    ) {
        let names = values.map { value in
            precondition(value.name.utf8CodeUnitCount <= 255)
            return value.name.bytes
        }
        writer.reserve(names.reduce(raw.count) { $0 + $1.count + 14 })
        writer.writeBigEndian(flags.union(.headers).rawValue)
        writer.write(UnsafeRawBufferPointer(rebasing: raw[2..<headersPosition]))
        let start = writer.count
        writer.writeBigEndian(UInt32(0))
        copyFields(of: raw, except: names, into: &writer)
        for (name, value) in zip(names, values) {
            writer.write(UInt8(name.count))
            writer.write(name)
            writer.writeFieldValue(.int64(value.value))
        }
        writer.overwriteBigEndian(at: start, with: UInt32(writer.count - start - 4))
        let rest = flags.contains(.headers) ? headers.upperBound : headersPosition
        writer.write(UnsafeRawBufferPointer(rebasing: raw[rest...]))
    }

    /// Appends the scanned properties with their `reply-to`, which must be present, replaced. The limit is 255 bytes.
    public func write(_ raw: UnsafeRawBufferPointer, replacingReplyTo queue: String, into writer: inout ByteWriter) {
        precondition(flags.contains(.replyTo) && queue.utf8.count <= 255)
        writer.reserve(raw.count + queue.utf8.count)
        writer.write(UnsafeRawBufferPointer(rebasing: raw[..<(replyTo.lowerBound - 1)]))
        writer.write(UInt8(queue.utf8.count))
        writer.write(utf8: queue)
        writer.write(UnsafeRawBufferPointer(rebasing: raw[replyTo.upperBound...]))
    }

    /// Appends the scanned properties without these headers.
    public func write(
        _ raw: UnsafeRawBufferPointer, removingHeaders names: some Collection<StaticString>,
        into writer: inout ByteWriter
    ) {
        guard flags.contains(.headers) else {
            writer.write(raw)
            return
        }
        writer.write(UnsafeRawBufferPointer(rebasing: raw[..<headersPosition]))
        let start = writer.count
        writer.writeBigEndian(UInt32(0))
        copyFields(of: raw, except: names.map(\.bytes), into: &writer)
        writer.overwriteBigEndian(at: start, with: UInt32(writer.count - start - 4))
        writer.write(UnsafeRawBufferPointer(rebasing: raw[headers.upperBound...]))
    }

    /// Appends the scanned properties with these headers set.
    package func write(
        _ raw: UnsafeRawBufferPointer, setting added: EncodedHeaders, keepsExpiration: Bool,
        into writer: inout ByteWriter
    ) {
        writer.reserve(raw.count + added.fields.count + 4)
        writer.writeBigEndian(flags.union(.headers).subtracting(keepsExpiration ? [] : .expiration).rawValue)
        writer.write(UnsafeRawBufferPointer(rebasing: raw[2..<headersPosition]))
        let start = writer.count
        writer.writeBigEndian(UInt32(0))
        copyFields(of: raw, into: &writer) { name in
            added.names.contains { $0.count == name.count && $0.withUnsafeBytes { $0.elementsEqual(name) } }
        }
        writer.write(added.fields)
        writer.overwriteBigEndian(at: start, with: UInt32(writer.count - start - 4))
        let rest = flags.contains(.headers) ? headers.upperBound : headersPosition
        guard flags.contains(.expiration), !keepsExpiration else {
            return writer.write(UnsafeRawBufferPointer(rebasing: raw[rest...]))
        }
        writer.write(UnsafeRawBufferPointer(rebasing: raw[rest..<expiration.lowerBound - 1]))
        writer.write(UnsafeRawBufferPointer(rebasing: raw[expiration.upperBound...]))
    }

    /// Skips headers that the broker sets. A publisher may have set them too, as when it republishes a delivery.
    private func copyFields(
        of raw: UnsafeRawBufferPointer, except names: [UnsafeRawBufferPointer], into writer: inout ByteWriter
    ) {
        copyFields(of: raw, into: &writer) { name in names.contains(where: name.elementsEqual) }
    }

    private func copyFields(
        of raw: UnsafeRawBufferPointer, into writer: inout ByteWriter,
        except isReplaced: (UnsafeRawBufferPointer) -> Bool
    ) {
        guard !headers.isEmpty else { return }
        let fields = UnsafeRawBufferPointer(rebasing: raw[headers])
        var reader = ByteReader(fields)
        while !reader.isAtEnd {
            let start = reader.offset
            // The scan validated these fields, so a failure means that `raw` is not the scanned buffer.
            guard let found = try? reader.readShortBytes(), (try? reader.skipFieldValue(depth: 1)) != nil else {
                return
            }
            if !isReplaced(found) { writer.write(UnsafeRawBufferPointer(rebasing: fields[start..<reader.offset])) }
        }
    }
}

extension StaticString {
    /// The UTF-8 bytes, without copying.
    package var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: utf8Start, count: utf8CodeUnitCount) }
}

/// Headers that are encoded once, and set in many messages.
package struct EncodedHeaders {
    fileprivate let names: [Bytes]
    fileprivate let fields: Bytes

    package init(_ table: FieldTable) {
        var writer = ByteWriter()
        writer.writeFields(table)
        (names, fields) = (table.fields.map { Bytes($0.name) }, writer.take())
    }
}
