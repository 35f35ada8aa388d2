package import NodeTypes
package import Primitives

package struct ResourceAlarms: OptionSet, Hashable, Sendable {
    package let rawValue: UInt8
    package static let memory = ResourceAlarms(rawValue: 1)
    package static let disk = ResourceAlarms(rawValue: 2)

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    package var resources: [NodeAlarm] { (contains(.memory) ? [.memory] : []) + (contains(.disk) ? [.disk] : []) }

    /// RabbitMQ's reason in `connection.blocked`; nil without an alarm.
    package var reason: String? {
        isEmpty ? nil : "low on " + resources.map(\.rawValue).joined(separator: " & ")
    }
}

/// One measurement. A value that could not be measured is nil and leaves its alarm unchanged.
package struct ResourceReading: Hashable, Sendable {
    /// Resident bytes of the process.
    package var memoryUsed: UInt64?
    /// Free bytes on the data directory's file system.
    package var diskFree: UInt64?

    package init(memoryUsed: UInt64?, diskFree: UInt64?) {
        self.memoryUsed = memoryUsed
        self.diskFree = diskFree
    }
}

/// A node's resource measurements and limits in bytes, and its alarms.
package struct NodeResources: Hashable, Sendable {
    package var reading: ResourceReading
    package var limits: ResourceLimits
    package var alarms: ResourceAlarms

    package init(reading: ResourceReading, limits: ResourceLimits, alarms: ResourceAlarms = []) {
        self.reading = reading
        self.limits = limits
        self.alarms = alarms
    }
}

/// Decides from measurements when a node's alarms are raised and cleared.
///
/// An alarm is raised at its limit and cleared with hysteresis (5 % of the memory limit, 10 % of the disk limit), so
/// that a value near the limit does not repeatedly block and unblock publishers. While the node log lacks space, the
/// disk alarm is raised regardless of the measurements.
package struct ResourceMonitor: Sendable {
    package private(set) var state: NodeResources
    private var isDiskLow = false
    private var logSpace = LogSpace.sufficient

    package init(_ limits: ResourceLimits) {
        state = NodeResources(reading: ResourceReading(memoryUsed: nil, diskFree: nil), limits: limits)
    }

    /// Records a measurement, and returns the alarms that it raised or cleared.
    package mutating func observe(_ reading: ResourceReading) -> ResourceAlarms {
        let before = state.alarms
        if let used = reading.memoryUsed {
            state.reading.memoryUsed = used
            let limit = state.limits.memory
            if used >= limit {
                state.alarms.insert(.memory)
            } else if used < limit - limit / 20 {
                state.alarms.remove(.memory)
            }
        }
        if let free = reading.diskFree {
            state.reading.diskFree = free
            let limit = state.limits.diskFree
            if free <= limit {
                isDiskLow = true
            } else if free - limit > limit / 10 {
                isDiskLow = false
            }
            updateDiskAlarm()
        }
        return before.symmetricDifference(state.alarms)
    }

    /// Records whether the node log has enough disk space, and returns the alarms that this raised or cleared.
    package mutating func observe(logSpace space: LogSpace) -> ResourceAlarms {
        let before = state.alarms
        logSpace = space
        updateDiskAlarm()
        return before.symmetricDifference(state.alarms)
    }

    private mutating func updateDiskAlarm() {
        if isDiskLow || logSpace != .sufficient { state.alarms.insert(.disk) } else { state.alarms.remove(.disk) }
    }
}
