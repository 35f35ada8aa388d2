/// The mounts that this process sees. Device numbers alone do not show a bind mount, so this reads the kernel's table.
struct MountTable {
    private struct Mount {
        let device: Substring
        let isFileSystemRoot: Bool
        let path: String
    }

    /// The backslash comes last, so that no text is decoded twice.
    private static let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")]

    private let mounts: [Mount]

    init() {
        mounts = (Files.text("/proc/self/mountinfo") ?? "").split(separator: "\n").compactMap { line in
            let fields = line.split(separator: " ", maxSplits: 5)
            guard fields.count > 4 else { return nil }
            let path = MountTable.escapes.reduce(String(fields[4])) {
                $0.contains("\\") ? $0.replacing($1.0, with: $1.1) : $0
            }
            return Mount(device: fields[2], isFileSystemRoot: fields[3] == "/", path: path)
        }
    }

    /// A symbolic link is not a mount point, even if it leads to one.
    func isMountPoint(_ path: String) -> Bool { mount(at: path) != nil }

    /// Whether the file system at this mount point is mounted elsewhere too. A container sees only the directory that
    /// it was given as a volume, so a mount of one directory counts as well.
    func isShared(_ path: String) -> Bool {
        guard let mountAtPath = mount(at: path) else { return false }
        return !mountAtPath.isFileSystemRoot
            || mounts.contains { $0.device == mountAtPath.device && $0.path != mountAtPath.path }
    }

    /// The device that is mounted at this mount point, as `major:minor`.
    func device(at path: String) -> String? { mount(at: path).map { String($0.device) } }

    /// The mount points at and below a path, where a recursive change would cross into another file system.
    func points(within path: String, except allowed: [String] = []) -> [String] {
        guard let rootPath = MountTable.canonical(path) else { return [] }
        let allowed = allowed.compactMap(MountTable.canonical)
        return mounts.map(\.path).filter { ($0 + "/").hasPrefix(rootPath + "/") && !allowed.contains($0) }
    }

    static func requireNone(_ points: [String]) throws(LocalFailure) {
        guard let point = points.first else { return }
        throw .failed("\(point) is a mount point, whose files Warren does not touch; unmount it first")
    }

    private func mount(at path: String) -> Mount? {
        MountTable.canonical(path).flatMap { path in mounts.last { $0.path == path } }
    }

    /// Resolves all of a path but its last component.
    static func canonical(_ path: String) -> String? {
        guard let parent = Files.resolved(Files.parent(of: path)), let name = path.split(separator: "/").last else {
            return nil
        }
        return "\(parent)/\(name)"
    }
}
