import Primitives

/// Selects the behaviour of a store's state machine. It is part of the state, and changes only by a log entry, so that
/// a replay treats every entry as it was treated at first.
package struct MQTTStoreRules: Hashable, Sendable {
    /// The highest capacity. With the reserves, it stays below the 256 MiB that a snapshot may have.
    package static let maxCapacity = 192 << 20

    /// The rules of a new store.
    static let first = MQTTStoreRules(version: 1, workPerStep: .max, capacity: maxCapacity)

    package let version: UInt8
    /// The work that one entry spends on jobs that take several entries. Version 1 finishes every job at once.
    let workPerStep: Int
    /// The estimated size from which the store takes no new messages.
    let capacity: Int

    /// The newest rules, which need the feature `mqttStore2`.
    package static func second(workPerStep: Int = MQTTStoreWork.limit, capacity: Int = maxCapacity) -> MQTTStoreRules {
        MQTTStoreRules(version: 2, workPerStep: workPerStep, capacity: capacity)
    }

    /// Whether version 2 applies, which also means that all nodes understand its frames.
    package var isSecond: Bool { version >= 2 }

    /// How far beyond its capacity the store lets existing sessions grow.
    var reserve: Int { capacity / 12 }
    /// How far beyond its capacity the store takes new sessions and subscriptions.
    var sessionReserve: Int { isSecond ? reserve / 2 : 0 }
    /// The space that published wills may take in a full store before it accepts no further ones.
    var willReserve: Int { reserve }
    /// The space for wills and clean sessions that nothing else can use.
    var connectionShare: Int { isSecond ? capacity / 8 : 0 }

    func encode(into writer: inout ByteWriter) {
        writer.write(version)
        guard isSecond else { return }
        writer.put(workPerStep)
        writer.put(capacity)
    }
}

extension MQTTStoreRules {
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .first
        case 2:
            self = .second(workPerStep: try reader.number(), capacity: try reader.number())
            guard workPerStep > 0, capacity <= MQTTStoreRules.maxCapacity else { throw .invalid("MQTT store rules") }
        default: throw .invalid("MQTT store version")
        }
    }
}
