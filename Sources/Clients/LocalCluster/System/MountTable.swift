/// The mounts that this process sees. Device numbers alone do not show a bind mount, so this reads the kernel's table.
struct MountTable {
    private struct Mount {
        let device: Substring
        let isWhole: Bool
        let escapedPath: Substring
    }

    private let mounts: [Mount]

    init() {
        mounts = (Files.text("/proc/self/mountinfo") ?? "").split(separator: "\n").compactMap { line in
            let fields = line.split(separator: " ", maxSplits: 5)
            return fields.count > 4 ? Mount(device: fields[2], isWhole: fields[3] == "/", escapedPath: fields[4]) : nil
        }
    }

    /// A symbolic link is not a mount point, even if it leads to one.
    func isMountPoint(_ path: String) -> Bool { mount(at: path) != nil }

    /// Whether the file system at this mount point is mounted elsewhere too. A container sees only the directory that
    /// it was given as a volume, so a mount of one directory counts as well.
    func isShared(_ path: String) -> Bool {
        guard let own = mount(at: path) else { return false }
        return !own.isWhole || mounts.contains { $0.device == own.device && $0.escapedPath != own.escapedPath }
    }

    private func mount(at path: String) -> Mount? {
        guard let parent = Files.resolved(Files.parent(of: path)), let name = path.split(separator: "/").last else {
            return nil
        }
        let escapes: [Unicode.Scalar: String] = [" ": "\\040", "\t": "\\011", "\n": "\\012", "\\": "\\134"]
        let escaped = "\(parent)/\(name)".unicodeScalars.map { escapes[$0] ?? String($0) }.joined()
        return mounts.last { $0.escapedPath == escaped }
    }
}
