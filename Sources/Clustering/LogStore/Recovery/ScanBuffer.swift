import Primitives

/// A read-ahead buffer for one file, so that a sequential scan neither maps nor loads a whole segment.
struct ScanBuffer<D: ReadableDisk> {
    let disk: D
    let file: D.File
    let fileLength: Int
    private var buffered = Bytes()
    private var bufferStart = 0
    /// The end offset of the last read-ahead that failed. Below it, only the requested bytes are read.
    private var unreadableUntil = 0
    private(set) var bytesRead = 0
    /// The number of reads that failed on every attempt. The contents of those ranges are unknown.
    private(set) var readErrors = 0
    /// Whether a read was cancelled. All later reads then return nil, which must not be taken for disk damage.
    private(set) var isCancelled = false

    static var size: Int { 1 << 20 }

    init(disk: D, file: D.File, fileLength: Int) {
        self.disk = disk
        self.file = file
        self.fileLength = fileLength
    }

    /// `count` bytes at `offset`; nil when the file is shorter or the device cannot read them.
    mutating func bytes(at offset: Int, count: Int) -> Bytes? {
        guard !isCancelled, offset >= 0, count >= 0, offset <= fileLength, count <= fileLength - offset else {
            return nil
        }
        if offset >= bufferStart && offset + count <= bufferStart + buffered.count {
            return buffered[offset - bufferStart..<offset - bufferStart + count]
        }
        if offset >= unreadableUntil {
            if let larger = read(at: offset, count: max(count, min(ScanBuffer.size, fileLength - offset))) {
                buffered = larger
                bufferStart = offset
                return larger.count >= count ? larger[0..<count] : nil
            }
            unreadableUntil = offset + ScanBuffer.size
        }
        for _ in 0..<LogConfiguration.readAttempts where !isCancelled {
            guard let exact = read(at: offset, count: count) else { continue }
            return exact.count == count ? exact : nil
        }
        if !isCancelled { readErrors += 1 }
        return nil
    }

    private mutating func read(at offset: Int, count: Int) -> Bytes? {
        do throws(DiskFailure) {
            let bytes = try disk.read(file, at: offset, count: count)
            bytesRead += bytes.count
            return bytes
        } catch {
            if error == .cancelled { isCancelled = true }
            return nil
        }
    }
}
