import Primitives

/// Selects the behaviour of a store's state machine. It is part of the state, and changes only by a log entry, so that
/// a replay applies every entry by the rules that first applied it.
package struct MQTTStoreRules: Hashable, Sendable {
    /// The highest capacity. With the reserves, it stays below the 256 MiB that a snapshot may have.
    package static let maxCapacity = 192 << 20

    /// The seconds offline after which a session counts as abandoned, unless the operator has set a limit. Up to
    /// release 0.5.0, this was the default limit.
    static let day: UInt32 = 86_400

    /// The rules of a new store.
    static let first = MQTTStoreRules(version: 1, workPerStep: .max, capacity: maxCapacity)

    package let version: UInt8
    /// The work budget of one entry for jobs that span several entries. Version 1 finishes every job at once.
    let workPerStep: Int
    /// The estimated size in bytes at which the store stops accepting messages.
    let capacity: Int
    /// The operator's limit on the time that a session may be offline, in seconds; nil if none is set.
    private(set) var expiryLimit: UInt32?

    package static func second(workPerStep: Int = MQTTStoreWork.limit, capacity: Int = maxCapacity) -> MQTTStoreRules {
        MQTTStoreRules(version: 2, workPerStep: workPerStep, capacity: capacity)
    }

    /// The newest rules, which need the feature `mqttStore3`.
    package static func third(
        workPerStep: Int = MQTTStoreWork.limit, capacity: Int = maxCapacity, expiryLimit: UInt32? = nil
    ) -> MQTTStoreRules {
        MQTTStoreRules(version: 3, workPerStep: workPerStep, capacity: capacity, expiryLimit: expiryLimit)
    }

    /// From version 3 on, the rules include a setting, so rules of the same version can replace them.
    package func mayBeReplaced(by new: MQTTStoreRules) -> Bool {
        new.version > version || new.version == version && endsAbandonedSessions && new != self
    }

    package var isVersion2: Bool { version >= 2 }
    /// All nodes understand cached messages, blocked sessions and sizes in summaries.
    package var hasExtendedFrames: Bool { isVersion2 }
    /// All work is counted, and long jobs continue in later entries.
    var splitsLongJobs: Bool { isVersion2 }
    var reservesRoomForConnections: Bool { isVersion2 }
    var tracksWillOwners: Bool { isVersion2 }
    /// A retained message that does not fit still removes the topic's previous one.
    var dropsOutdatedRetained: Bool { isVersion2 }
    var marksRetainedReplays: Bool { isVersion2 }
    var ordersRetainedByID: Bool { isVersion2 }
    /// A snapshot also has the limits of these rules, the unfinished jobs and the owners of wills.
    var hasExtendedSnapshot: Bool { isVersion2 }
    var endsAbandonedSessions: Bool { version >= 3 }

    /// The seconds offline after which a session is abandoned; nil if no session ever is.
    var abandonedAfter: UInt32? {
        endsAbandonedSessions && expiryLimit != .max ? expiryLimit ?? MQTTStoreRules.day : nil
    }

    /// How far beyond its capacity the store lets existing sessions grow.
    var reserve: Int { capacity / 12 }
    /// How far beyond its capacity the store takes new sessions and subscriptions.
    var sessionReserve: Int { reservesRoomForConnections ? reserve / 2 : 0 }
    /// The bytes that published wills may occupy in a full store before it refuses new wills.
    var willReserve: Int { reserve }
    /// The bytes reserved for wills and clean sessions.
    var connectionQuota: Int { reservesRoomForConnections ? capacity / 8 : 0 }

    func encode(into writer: inout ByteWriter) {
        writer.write(version)
        guard hasExtendedSnapshot else { return }
        writer.put(workPerStep)
        writer.put(capacity)
        if endsAbandonedSessions { writer.put(optional: expiryLimit) }
    }
}

extension MQTTStoreRules {
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .first
        case 2: self = .second(workPerStep: try reader.number(), capacity: try reader.number())
        case 3:
            self = .third(
                workPerStep: try reader.number(), capacity: try reader.number(),
                expiryLimit: try reader.optionalNumber())
        default: throw .invalid("MQTT store version")
        }
        guard workPerStep > 0, capacity <= MQTTStoreRules.maxCapacity else { throw .invalid("MQTT store rules") }
    }
}
