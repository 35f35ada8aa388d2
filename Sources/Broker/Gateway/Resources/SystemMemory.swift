/// Parses memory statistics from Linux's `/proc` and control group files.
package enum SystemMemory {
    /// Bytes that the process can have: the machine's memory, or less where a control group of either version limits
    /// it; nil when neither is known.
    ///
    /// - Parameter read: the text of the file at a path, nil when there is none.
    package static func available(_ read: (String) -> String?) -> UInt64? {
        var lowestLimit = read("/proc/meminfo").flatMap(total)
        for group in ControlGroup.all(of: "memory", read) {
            // Above `memory.high`, the kernel throttles the process instead of killing it.
            for file in group.isVersion2 ? ["memory.max", "memory.high"] : ["memory.limit_in_bytes"] {
                // Version 2 reports `max` instead of a number if there is no limit.
                guard let limit = read("\(group.directory)/\(file)").flatMap({ UInt64($0.trimmed) }), limit > 0 else {
                    continue
                }
                lowestLimit = min(lowestLimit ?? limit, limit)
            }
        }
        return lowestLimit
    }

    /// Resident bytes of a process, from the text of its `/proc/…/statm`.
    package static func resident(statm: String, pageSize: UInt64) -> UInt64? {
        let fields = statm.split(whereSeparator: \.isWhitespace)
        guard fields.count > 1, let pages = UInt64(fields[1]) else { return nil }
        let (bytes, overflows) = pages.multipliedReportingOverflow(by: pageSize)
        return overflows ? nil : bytes
    }

    private static func total(_ meminfo: String) -> UInt64? {
        guard let line = meminfo.split(separator: "\n").first(where: { $0.hasPrefix("MemTotal:") }) else { return nil }
        let fields = line.split(whereSeparator: \.isWhitespace)
        guard fields.count > 1, let kibibytes = UInt64(fields[1]) else { return nil }
        let (bytes, overflows) = kibibytes.multipliedReportingOverflow(by: 1_024)
        return overflows ? nil : bytes
    }
}
