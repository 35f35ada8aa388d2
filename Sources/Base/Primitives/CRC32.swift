import CPlatform

/// The CRC-32 of zlib, which the stream protocol prescribes. Warren's own formats use `CRC32C`.
package enum CRC32 {
    package static func checksum(_ bytes: UnsafeRawBufferPointer) -> UInt32 {
        warren_crc32(bytes.baseAddress, bytes.count)
    }

    package static func checksum(_ bytes: Bytes) -> UInt32 { bytes.withUnsafeBytes { checksum($0) } }
}
