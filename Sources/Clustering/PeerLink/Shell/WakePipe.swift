import Glibc

final class WakePipe: Sendable {
    /// The pipe's read end, which the sleeping thread polls.
    let descriptor: CInt
    private let writeDescriptor: CInt

    init() {
        var ends: [CInt] = [-1, -1]
        // If the pipe cannot be created, the polling thread still sees changes when it sends its next heartbeat.
        _ = pipe(&ends)
        descriptor = ends[0]
        writeDescriptor = ends[1]
        for end in ends { SystemSocket.makeNonBlocking(end) }
    }

    var ends: [CInt] { [descriptor, writeDescriptor] }

    deinit {
        SystemSocket.close(descriptor)
        SystemSocket.close(writeDescriptor)
    }

    func wake() {
        var byte: UInt8 = 1
        _ = write(writeDescriptor, &byte, 1)
    }

    func drain() {
        var bytes: (UInt64, UInt64) = (0, 0)
        while read(descriptor, &bytes, 16) == 16 {}
    }
}
