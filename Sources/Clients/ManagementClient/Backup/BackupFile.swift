import Foundation
package import Primitives

package enum BackupSection: Sendable {
    /// RabbitMQ's definitions of the whole cluster, as JSON.
    case definitions(Bytes)
    /// The messages that follow are this queue's.
    case queue(vhost: String, name: String)
    case messages(Bytes)
    /// A `StreamBackupPart` of the stream that the last `queue` section names.
    case chunks(Bytes)
    /// A `StreamBackupPart` of the history of the queue that the last `queue` section names.
    case history(Bytes)
    /// A page of records of a virtual host's MQTT store.
    case mqtt(vhost: String, page: Bytes)
    /// The backup is complete, with this many messages. `notes` is empty, or a JSON object with the `omissions`, the
    /// states of the `links` and the `pauses` of queues. Earlier releases ignore it.
    case end(messages: UInt64, notes: Bytes)

    fileprivate var kind: UInt8 {
        switch self {
        case .definitions: 1
        case .queue: 2
        case .messages: 3
        case .end: 4
        case .chunks: 5
        case .mqtt: 6
        case .history: 7
        }
    }
}

/// Why a backup file is invalid or cannot be written.
package struct BackupFailure: Error, CustomStringConvertible {
    package let description: String
}

/// The file that `warren backup` writes: `WARRENBK`, a little-endian u32 version, and sections. Each section has a u8
/// kind, a u32 length, the CRC32C of its content, and the content. The last section has the total message count.
package struct BackupFile {
    private static let magic = Bytes("WARRENBK")
    /// A backup has the lowest version that its contents allow, so that earlier releases can restore it.
    private static let versions: ClosedRange<UInt32> = 1...3
    /// Definitions may be longer than messages.
    private static let sectionLimit = 1 << 30
    private static let nameLimit = 1 << 10

    let path: String
    private let handle: FileHandle
    /// The offset of the end of the last section.
    package private(set) var offset: UInt64 = 0
    /// The combined checksums of all sections read so far.
    package private(set) var checksum: UInt32 = 0
    private var version = BackupFile.versions.lowerBound

    /// Resolves a symbolic link to the path that the backup is written to.
    ///
    /// - Throws: if the path exists and is not a regular file.
    static func target(_ path: String) throws(BackupFailure) -> String {
        let path = URL(fileURLWithPath: path).resolvingSymlinksInPath().path
        let type = try? FileManager.default.attributesOfItem(atPath: path)[.type] as? FileAttributeType
        guard type ?? .typeRegular == .typeRegular else { throw BackupFailure(path, "is no file") }
        return path
    }

    /// Creates a unique temporary file next to `target`. Only its owner has access, because it holds messages and
    /// password hashes.
    package init(beside target: String) throws(BackupFailure) {
        var name = Array("\(target).partial-XXXXXX".utf8CString)
        let descriptor = mkstemp(&name)
        guard descriptor >= 0 else {
            throw BackupFailure(target, "cannot be written: \(String(cString: strerror(errno)))")
        }
        path = String(decoding: name.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        handle = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
        var writer = ByteWriter()
        writer.write(BackupFile.magic)
        writer.write(BackupFile.versions.lowerBound)
        try write(writer.take())
    }

    package init(reading path: String) throws(BackupFailure) {
        self.path = path
        guard let handle = FileHandle(forReadingAtPath: path) else { throw BackupFailure(path, "cannot be read") }
        self.handle = handle
        guard try read(BackupFile.magic.count) == BackupFile.magic else { throw BackupFailure(path, "is no backup") }
        let version: UInt32 = try decode(try read(4)) { try $0.read() }
        guard BackupFile.versions.contains(version) else {
            throw BackupFailure(path, "has backup format \(version) and needs a newer release")
        }
    }

    /// Raises the file's version: to 2 for `chunks` and `mqtt` sections, and to 3 for `history` sections and gaps.
    mutating func require(version requiredVersion: UInt32) throws(BackupFailure) {
        guard requiredVersion > version else { return }
        version = requiredVersion
        var field = requiredVersion.littleEndian
        guard pwrite(handle.fileDescriptor, &field, 4, off_t(BackupFile.magic.count)) == 4 else {
            throw BackupFailure(path, "cannot be written: \(String(cString: strerror(errno)))")
        }
    }

    package mutating func append(_ section: BackupSection) throws(BackupFailure) {
        var content = ByteWriter()
        switch section {
        case .definitions(let bytes), .messages(let bytes), .chunks(let bytes), .history(let bytes):
            content.write(bytes)
        case .queue(let vhost, let name):
            content.writeLengthPrefixed(vhost)
            content.writeLengthPrefixed(name)
        case .mqtt(let vhost, let page):
            content.writeLengthPrefixed(vhost)
            content.write(page)
        case .end(let messages, let notes):
            content.write(messages)
            content.write(notes)
        }
        let bytes = content.take()
        var writer = ByteWriter(capacity: bytes.count + 9)
        writer.write(section.kind)
        writer.write(UInt32(bytes.count))
        writer.write(CRC32C.checksum(bytes))
        writer.write(bytes)
        try write(writer.take())
    }

    /// Reads the next section. Returns nil at the end of the file.
    package mutating func next() throws(BackupFailure) -> BackupSection? {
        let header = try read(9, mayEnd: true)
        guard !header.isEmpty else { return nil }
        let (kind, length, checksum) = try decode(header) {
            (try $0.read(UInt8.self), Int(try $0.read(UInt32.self)), try $0.read(UInt32.self))
        }
        guard length <= BackupFile.sectionLimit else { throw damageError }
        let content = try read(length)
        guard CRC32C.checksum(content) == checksum else { throw damageError }
        self.checksum = (self.checksum << 1 | self.checksum >> 31) ^ checksum
        return try decode(content) { reader in
            switch kind {
            case 1: return .definitions(content)
            case 2:
                let vhost = try reader.readString(limit: BackupFile.nameLimit)
                return .queue(vhost: vhost, name: try reader.readString(limit: BackupFile.nameLimit))
            case 3: return .messages(content)
            case 4:
                let messages = try reader.read(UInt64.self)
                return .end(messages: messages, notes: content[reader.offset..<content.count])
            case 5: return .chunks(content)
            case 6:
                let vhost = try reader.readString(limit: BackupFile.nameLimit)
                return .mqtt(vhost: vhost, page: content[reader.offset..<content.count])
            case 7: return .history(content)
            default: throw DecodingFailure.invalid("section")
            }
        }
    }

    private func decode<Value>(
        _ bytes: Bytes, _ body: (inout ByteReader) throws -> Value
    ) throws(BackupFailure) -> Value {
        do {
            return try bytes.withUnsafeBytes { buffer in
                var reader = ByteReader(buffer)
                return try body(&reader)
            }
        } catch {
            throw damageError
        }
    }

    package mutating func truncate(to offset: UInt64) throws(BackupFailure) {
        do {
            try handle.truncate(atOffset: offset)
            self.offset = offset
        } catch {
            throw BackupFailure(path, "cannot be written: \(error.systemText)")
        }
    }

    /// Renames a finished file durably, replacing any file at `path`.
    static func move(_ partial: String, to path: String) throws(BackupFailure) {
        let directoryDescriptor = open(URL(fileURLWithPath: path).deletingLastPathComponent().path, O_RDONLY)
        defer { if directoryDescriptor >= 0 { close(directoryDescriptor) } }
        guard directoryDescriptor >= 0, rename(partial, path) == 0, fsync(directoryDescriptor) == 0 else {
            throw BackupFailure(path, "cannot be written: \(String(cString: strerror(errno)))")
        }
    }

    package func finish() throws(BackupFailure) {
        do {
            try handle.synchronize()
            try handle.close()
        } catch {
            throw BackupFailure(path, "cannot be written: \(error.systemText)")
        }
    }

    private var damageError: BackupFailure { BackupFailure(path, "is damaged after byte \(offset)") }

    private mutating func write(_ bytes: Bytes) throws(BackupFailure) {
        do {
            try handle.write(contentsOf: bytes.toArray())
            offset += UInt64(bytes.count)
        } catch {
            throw BackupFailure(path, "cannot be written: \(error.systemText)")
        }
    }

    private mutating func read(_ count: Int, mayEnd: Bool = false) throws(BackupFailure) -> Bytes {
        guard count > 0 else { return Bytes() }
        guard let data = try? handle.read(upToCount: count) ?? Data() else {
            throw BackupFailure(path, "cannot be read")
        }
        if data.isEmpty && mayEnd { return Bytes() }
        guard data.count == count else {
            throw BackupFailure(path, "ends in the middle: the backup was interrupted or the file is truncated")
        }
        offset += UInt64(count)
        return data.withUnsafeBytes { Bytes(copying: $0) }
    }
}

extension BackupFailure {
    init(_ path: String, _ reason: String) { description = "\(path) \(reason)" }
}
