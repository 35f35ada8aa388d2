/// An optional that takes one word while it is nil, for large state that few replicas have.
struct BoxedOptional<Value> {
    /// Empty, or the one value.
    private var storage: [Value] = []

    var isEmpty: Bool { storage.isEmpty }

    var value: Value? {
        get { storage.first }
        _modify {
            // Move the value out, so that changing it copies none of its buffers.
            var moved = storage.popLast()
            defer { if let moved { storage.append(moved) } else { storage = [] } }
            yield &moved
        }
    }
}
