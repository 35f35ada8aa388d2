/// The channels of a connection by number. Low numbers index an array, because clients count up from 1. High numbers
/// are stored separately, so that they do not enlarge the array.
struct ChannelTable {
    private static let arrayLimit = 2_048

    private var low: [ClientChannel?] = []
    private var high: [UInt16: ClientChannel] = [:]
    private(set) var count = 0

    subscript(number: UInt16) -> ClientChannel? {
        @inline(__always) get {
            if Int(number) < low.count { return low[Int(number)] }
            return high.isEmpty ? nil : high[number]
        }
        set {
            count += (newValue == nil ? 0 : 1) - (self[number] == nil ? 0 : 1)
            guard number < ChannelTable.arrayLimit else {
                high[number] = newValue
                return
            }
            while low.count <= Int(number) { low.append(nil) }
            low[Int(number)] = newValue
        }
    }

    func forEach(_ body: (ClientChannel) -> Void) {
        for channel in low { if let channel { body(channel) } }
        for (_, channel) in high.sorted(by: { $0.key < $1.key }) { body(channel) }
    }

    var all: [ClientChannel] { low.compactMap(\.self) + high.sorted { $0.key < $1.key }.map(\.value) }

    mutating func removeAll() { self = ChannelTable() }
}
