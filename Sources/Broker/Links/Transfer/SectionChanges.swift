package import AMQP10
import Primitives

/// The values that a shovel sets in the sections of an AMQP 1.0 message. Every other section is copied byte for byte,
/// except for the delivery annotations, which are meant for one hop only.
package struct SectionChanges: Hashable, Sendable {
    package var annotations: [AMQP10Value.Pair] = []
    package var properties: [PropertyField: AMQP10Value] = [:]
    package var applicationProperties: [AMQP10Value.Pair] = []

    package init() {}

    /// The sections that change, in their prescribed order.
    private var sections: [MessageSection] {
        (annotations.isEmpty ? [] : [.messageAnnotations]) + (properties.isEmpty ? [] : [.properties])
            + (applicationProperties.isEmpty ? [] : [.applicationProperties])
    }

    /// Changes a batch of messages. Undecodable messages stay unchanged; the target validates them.
    package func apply(to messages: inout [LinkMessage]) {
        let sections = sections
        var batch = MessageBatch()
        var changedIndices: [Int] = []
        var parts: [(section: MessageSection, start: Int, value: Range<Int>)] = []
        for index in messages.indices {
            messages[index].body.withUnsafeBytes { message in
                parts.removeAll(keepingCapacity: true)
                do throws(DecodingFailure) {
                    var reader = ByteReader(message)
                    while !reader.isAtEnd {
                        let start = reader.offset
                        let section = try MessageSection(reading: &reader)
                        let valueStart = reader.offset
                        try reader.skipAMQP10Value()
                        parts.append((section, start, valueStart..<reader.offset))
                    }
                    guard !sections.isEmpty || parts.contains(where: { $0.section == .deliveryAnnotations }) else {
                        return
                    }
                    var replacements: [(section: MessageSection, value: AMQP10Value)] = []
                    for section in sections {
                        let range = parts.last { $0.section == section }?.value
                        replacements.append((section, try merged(section, with: range.map { message[$0] })))
                    }
                    batch.append { writer in
                        var pendingSections = replacements[...]
                        for part in parts where part.section != .deliveryAnnotations {
                            writer.write(&pendingSections, before: part.section)
                            guard !sections.contains(part.section) else { continue }
                            writer.write(UnsafeRawBufferPointer(rebasing: message[part.start..<part.value.upperBound]))
                        }
                        writer.write(&pendingSections, before: .footer)
                    }
                    changedIndices.append(index)
                } catch {
                    return
                }
            }
        }
        for (index, payload) in zip(changedIndices, batch.take()) { messages[index].body = payload }
    }

    /// Returns the new value of a section, given the encoding of its current value.
    private func merged(
        _ section: MessageSection, with encoded: Slice<UnsafeRawBufferPointer>?
    ) throws(DecodingFailure) -> AMQP10Value {
        var currentValue = AMQP10Value.null
        if let encoded {
            var reader = ByteReader(UnsafeRawBufferPointer(rebasing: encoded))
            currentValue = try reader.readAMQP10Value()
        }
        guard section == .properties else {
            let addedPairs = section == .messageAnnotations ? annotations : applicationProperties
            let pairs: [AMQP10Value.Pair] = if case .map(let pairs) = currentValue { pairs } else { [] }
            return .map(pairs.filter { pair in !addedPairs.contains { $0.key.text == pair.key.text } } + addedPairs)
        }
        var fields: [AMQP10Value] = if case .list(let fields) = currentValue { fields } else { [] }
        for (field, value) in properties {
            while fields.count <= field.rawValue { fields.append(.null) }
            fields[field.rawValue] = value
        }
        return .list(fields)
    }
}

extension ByteWriter {
    /// Writes and removes the sections that must precede `next`.
    fileprivate mutating func write(
        _ pendingSections: inout ArraySlice<(section: MessageSection, value: AMQP10Value)>, before next: MessageSection
    ) {
        while let (section, value) = pendingSections.first, section.rawValue < next.rawValue {
            writeAMQP10Descriptor(section)
            writeAMQP10(value)
            pendingSections.removeFirst()
        }
    }
}
