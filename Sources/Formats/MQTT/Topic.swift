package import Primitives

/// The rules for topic names and topic filters (section 4.7).
package enum Topic {
    /// The maximum number of levels of a name or a filter. Each level of a stored topic is a node of a ``TopicTree``.
    package static let maxLevels = 256

    static let separator = UInt8(ascii: "/")
    static let singleLevel = UInt8(ascii: "+")
    static let multiLevel = UInt8(ascii: "#")
    private static let sharePrefix = Array("$share/".utf8)
    /// The topics on which bridges report whether they are connected.
    private static let bridgeStates = Array("$SYS/broker/connection/+/state".utf8)

    /// Returns why a string cannot be a topic name, or nil if it can.
    package static func problem(inName name: UnsafeRawBufferPointer) -> String? {
        var levels = 1
        for byte in name {
            if byte == singleLevel || byte == multiLevel { return "a topic name must not contain '+' or '#'" }
            if byte == separator { levels += 1 }
        }
        if name.isEmpty { return "a topic name must not be empty" }
        return levels > maxLevels ? "a topic name must not have more than \(maxLevels) levels" : nil
    }

    /// Returns why a string is not a valid topic filter or shared subscription filter; nil if it is valid.
    package static func problem(inFilter filter: UnsafeRawBufferPointer) -> String? {
        if filter.isEmpty { return "a topic filter must not be empty" }
        let levels = filter.split(separator: separator, maxSplits: maxLevels, omittingEmptySubsequences: false)
        guard levels.count <= maxLevels else { return "a topic filter must not have more than \(maxLevels) levels" }
        for (position, level) in levels.enumerated() where level.contains(singleLevel) || level.contains(multiLevel) {
            guard level.count == 1 else { return "a wildcard must be a whole level of the topic filter" }
            guard level.first == singleLevel || position == levels.count - 1 else {
                return "'#' must be the last level of the topic filter"
            }
        }
        guard filter.starts(with: sharePrefix) else { return nil }
        let isNamed = !levels[1].isEmpty && !levels[1].contains { $0 == singleLevel || $0 == multiLevel }
        return isNamed && filter.count > levels[1].endIndex + 1
            ? nil : "a shared subscription must have the form $share/NAME/FILTER"
    }

    package static func isShared(_ filter: Bytes) -> Bool { filter.withUnsafeBytes { $0.starts(with: sharePrefix) } }

    /// The part of a valid filter that topics are matched against: all of it, or what follows `$share/NAME/`.
    package static func pattern(of filter: Bytes) -> Bytes {
        guard isShared(filter) else { return filter }
        let end = filter.withUnsafeBytes { $0[sharePrefix.count...].firstIndex(of: separator) }
        return end.map { filter[$0 + 1..<filter.count] } ?? filter
    }

    /// Whether clients may not publish to a topic. No filter can name `$share`, and `$SYS` belongs to the server,
    /// except for the states of bridges.
    package static func isReserved(_ name: UnsafeRawBufferPointer) -> Bool {
        guard name.first == UInt8(ascii: "$") else { return false }
        return name.starts(with: sharePrefix)
            || (name.starts(with: "$SYS/".utf8) && !bridgeStates.withUnsafeBytes { matches($0, name) })
    }

    /// Whether a filter that is not shared matches a topic name.
    package static func matches(_ filter: UnsafeRawBufferPointer, _ name: UnsafeRawBufferPointer) -> Bool {
        let filterLevels = filter.split(separator: separator, omittingEmptySubsequences: false)
        let levels = name.split(separator: separator, omittingEmptySubsequences: false)
        if name.first == UInt8(ascii: "$") && (filter.first == singleLevel || filter.first == multiLevel) {
            return false
        }
        for (position, level) in filterLevels.enumerated() {
            if level.first == multiLevel { return true }
            guard position < levels.count, level.first == singleLevel || level.elementsEqual(levels[position]) else {
                return false
            }
        }
        return filterLevels.count == levels.count
    }

    /// RabbitMQ's routing key for a topic name or filter: `/` becomes `.`, and `+` becomes `*`.
    package static func routingKey(for topic: UnsafeRawBufferPointer) -> [UInt8] {
        topic.map { $0 == separator ? UInt8(ascii: ".") : $0 == singleLevel ? UInt8(ascii: "*") : $0 }
    }

    /// RabbitMQ's topic name for a routing key, in which `.` becomes `/`. Returns nil if that is not a valid name.
    package static func name(forRoutingKey key: UnsafeRawBufferPointer) -> [UInt8]? {
        guard MQTTText.isValid(key, isName: true) else { return nil }
        let name = key.map { $0 == UInt8(ascii: ".") ? separator : $0 }
        return name.withUnsafeBytes { problem(inName: $0) == nil && !isReserved($0) } ? name : nil
    }
}
