/// The name of the file on tmpfs in which a node remembers its log until the machine reboots.
package enum MemoryFileName {
    /// - Parameters:
    ///   - dataDirectory: the absolute path, without symbolic links.
    ///   - runtimeDirectories: the value of `RUNTIME_DIRECTORY`, in which systemd separates paths with colons.
    package static func path(for dataDirectory: String, runtimeDirectories: String?) -> String {
        let directory = runtimeDirectories?.split(separator: ":").first ?? "/dev/shm"
        return "\(directory)/warren-\(String(CRC32C.checksum(Bytes(dataDirectory)), radix: 16))"
    }
}
