import Glibc
import Synchronization

/// Simulates a slower disk, for measurements on one machine. A control file holds the microseconds to add to each sync.
/// The file is read at every sync, so the delay can change while the node runs.
package enum SyncDelay {
    private static let path = Mutex<String?>(nil)
    /// The maximum delay in microseconds.
    private static let limit: UInt32 = 1_000_000

    /// Sets the control file for all disks of this process. There is no delay while the file is missing.
    package static func follow(_ file: String) { path.withLock { $0 = file } }

    static func wait() {
        guard let path = path.withLock({ $0 }), case let file = open(path, O_RDONLY | O_CLOEXEC), file >= 0 else {
            return
        }
        var text = [UInt8](repeating: 0, count: 16)
        let count = read(file, &text, text.count)
        close(file)
        let digits = String(decoding: text.prefix(max(0, count)), as: UTF8.self).prefix(while: \.isNumber)
        if let microseconds = UInt32(digits) { usleep(min(microseconds, limit)) }
    }
}
