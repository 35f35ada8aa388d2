import CPlatform
import Glibc
import NIOCore

/// Gives a thread its own file descriptor table, and passes descriptors from it to the process's shared table.
///
/// This lets peers notice a kill sooner. The kernel frees a killed process's memory before it closes the shared
/// descriptors, but it closes a private table as soon as its thread exits.
struct PrivateDescriptors: Sendable {
    /// A loop that uses the shared table.
    private let eventLoop: any EventLoop
    private let sendSocket: CInt
    private let receiveSocket: CInt

    /// Gives the calling thread its own table, or returns nil if the system does not allow that.
    ///
    /// The thread can use only `keptOpen`, the standard descriptors and those that it opens. It can still submit tasks
    /// to the event loops that exist now. File locks last until both tables are closed.
    init?(keeping keptOpen: [CInt], eventLoop: any EventLoop) {
        var ends: [CInt] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            return nil
        }
        guard warren_unshare_descriptors(keptOpen + [ends[0]], keptOpen.count + 1) == 0 else {
            for end in ends { SystemSocket.close(end) }
            return nil
        }
        // The default buffer holds fewer than 300 descriptors, and hundreds can arrive at once in a large cluster.
        SystemSocket.set(ends[0], SOL_SOCKET, SO_SNDBUF, to: 1 << 20)
        self.eventLoop = eventLoop
        sendSocket = ends[0]
        receiveSocket = ends[1]
    }

    /// Moves a descriptor to the shared table, and calls `completion` with its new number and the tag. The descriptor
    /// is closed if that fails.
    func share(
        _ descriptor: CInt, tag: Int,
        completion: @escaping @Sendable (Result<(descriptor: CInt, tag: Int), SocketFailure>) -> Void
    ) {
        let error = warren_send_descriptor(sendSocket, descriptor, Int32(tag))
        SystemSocket.close(descriptor)
        guard error == 0 else { return completion(.failure(SocketFailure(operation: "sendmsg", errno: error))) }
        eventLoop.execute {
            var shared: CInt = -1
            var tag: Int32 = 0
            let error = warren_receive_descriptor(receiveSocket, &shared, &tag)
            guard error == 0 else { return completion(.failure(SocketFailure(operation: "recvmsg", errno: error))) }
            completion(.success((shared, Int(tag))))
        }
    }

    /// Closes the socket pair, and then runs `completion` on a thread that uses the shared table.
    func close(completion: @escaping @Sendable () -> Void) {
        eventLoop.execute {
            SystemSocket.close(sendSocket)
            SystemSocket.close(receiveSocket)
            completion()
        }
    }
}
