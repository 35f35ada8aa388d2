import Primitives
import StreamProtocol

extension FuzzTarget {
    /// The frames of the stream protocol, in both directions.
    static let stream = FuzzTarget(
        name: "stream", maximumLength: 4_096,
        seeds: {
            let requests: [StreamClientRequest] = [
                .peerProperties([StreamProperty("product", "fuzz")]), .metadata(streams: ["a", "b"]),
                .saslAuthenticate(mechanism: "PLAIN", data: Bytes("\0guest\0guest")),
                .subscribe(id: 1, stream: "s", .offset(5), credit: 2, properties: [StreamProperty("filter.0", "x")]),
                .createSuperStream(name: "s", partitions: ["s-0"], bindingKeys: ["0"], arguments: []),
            ]
            let publish = encoded { writer in
                writer.writeStreamPublish(publisher: 1, count: 1, hasFilterValues: true) {
                    $0.writeStreamMessage(id: 1, filterValue: "x") { $0.write(utf8: "message") }
                }
            }
            let frames = requests.map { request in
                encoded { StreamClientFrame.request(correlation: 1, request).encode(into: &$0) }
            }
            return (frames + [publish, encoded { $0.writeStreamConfirm(publisher: 1, ids: [1...3]) }]).map {
                $0.toArray()
            }
        },
        run: { input in
            var offset = 0
            while let frame = try? StreamFrame(in: input, at: offset) {
                offset += frame.size
                checkStreamFrame(frame)
            }
        })
}

private func checkStreamFrame(_ frame: StreamFrame) {
    func decode<Value>(_ bytes: Bytes, _ make: (StreamFrame) throws -> Value) -> Value? {
        bytes.withUnsafeBytes { buffer in try? StreamFrame(in: buffer, at: 0).map(make) }
    }
    if let value = try? StreamClientFrame(frame) {
        let again = decode(encoded { value.encode(into: &$0) }) { try StreamClientFrame($0) }
        promise(again == value, "a stream client's frame changes in a round trip")
    }
    if let value = try? StreamServerFrame(frame) {
        let again = decode(encoded { value.encode(into: &$0) }) { try StreamServerFrame($0) }
        promise(again == value, "a stream server's frame changes in a round trip")
    }
    if var publish = try? StreamPublishFrame(frame) {
        while let entry = try? publish.next() {
            promise(entry.size + 4 <= entry.bytes.count, "a published entry is shorter than its message")
            promise(!entry.isValid || entry.recordCount > 0, "a valid entry has no message")
        }
    }
    if let confirm = try? StreamConfirmFrame(frame), confirm.count > 0 { _ = confirm[confirm.count - 1] }
    if let deliver = try? StreamDeliverFrame(frame) {
        promise(deliver.data.count == Int(deliver.header.dataLength), "a chunk's data has another length")
    }
}
