package struct ControlGroup {
    let directory: String
    let isVersion2: Bool

    /// Returns the process's groups for a controller and their ancestors, because the limits of all of them apply.
    ///
    /// - Parameter read: returns the text of a file, or nil if it does not exist.
    static func all(of controller: String, _ read: (String) -> String?) -> [ControlGroup] {
        (read("/proc/self/cgroup") ?? "").split(separator: "\n").flatMap { line -> [ControlGroup] in
            let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3 else { return [] }
            let isVersion2 = parts[0] == "0" && parts[1].isEmpty
            guard isVersion2 || parts[1].split(separator: ",").contains(controller[...]) else { return [] }
            let root = isVersion2 ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"
            let names = parts[2].split(separator: "/")
            // In a container, the path may point outside the mounted hierarchy.
            let depth = names.contains("..") ? 0 : names.count
            return (0...depth).map { count in
                let directory = ([root] + names.prefix(count).map(String.init)).joined(separator: "/")
                return ControlGroup(directory: directory, isVersion2: isVersion2)
            }
        }
    }

    /// Returns the number of processors that the process can keep busy: those that its affinity mask allows, or fewer
    /// if a control group has a CPU quota. A fraction is rounded up.
    package static func processors(online: Int, _ read: (String) -> String?) -> Int {
        let mask = read("/proc/self/status")?.split(separator: "\n").first { $0.hasPrefix("Cpus_allowed:") }
        let allowedProcessors =
            mask?.drop { $0 != ":" }.reduce(0) { $0 + ($1.hexDigitValue?.nonzeroBitCount ?? 0) } ?? online
        return max(all(of: "cpu", read).compactMap { $0.quota(read) }.reduce(min(online, allowedProcessors), min), 1)
    }

    private func quota(_ read: (String) -> String?) -> Int? {
        let files = isVersion2 ? ["cpu.max"] : ["cpu.cfs_quota_us", "cpu.cfs_period_us"]
        let fields = files.flatMap { (read("\(directory)/\($0)") ?? "").split(whereSeparator: \.isWhitespace) }
        // Without a quota, the first field is `max` in version 2 and -1 in version 1.
        guard fields.count == 2, let time = Int(fields[0]), let period = Int(fields[1]), time > 0, period > 0 else {
            return nil
        }
        return (time - 1) / period + 1
    }
}
