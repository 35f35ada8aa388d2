import Primitives

/// Reads another disk at a limited rate. It evicts the pages before and after each read, so that the data comes from
/// the device and does not displace other data in the page cache.
struct PacedDisk<D: ReadableDisk>: ReadableDisk {
    typealias File = D.File

    let disk: D
    /// The maximum read rate in bytes per second.
    let rate: Int
    /// Waits until the given time. Returns false if the read must be cancelled.
    let pause: @Sendable (Instant) -> Bool

    func list() throws(DiskFailure) -> [String] { try disk.list() }
    func open(_ name: String) throws(DiskFailure) -> File { try disk.open(name) }
    func length(of file: File) throws(DiskFailure) -> Int { try disk.length(of: file) }
    func close(_ file: File) { disk.close(file) }

    func read(_ file: File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer) throws(DiskFailure) -> Int {
        guard pause(.zero) else { throw .cancelled }
        let began = Instant.now
        disk.evict(file, at: offset, count: buffer.count)
        let count = try disk.read(file, at: offset, into: buffer)
        disk.evict(file, at: offset, count: buffer.count)
        let time = Interval(nanoseconds: UInt64(count) * 1_000_000_000 / UInt64(max(rate, 1)))
        guard pause(began + time) else { throw .cancelled }
        return count
    }
}
