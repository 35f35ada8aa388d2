/// The channels of a connection by number. Low numbers index an array, because clients count up from 1. High numbers
/// are stored separately, so that they do not enlarge the array.
struct ChannelTable {
    private static let arrayLimit = 2_048

    private var lowChannels: [ClientChannel?] = []
    private var highChannels: [UInt16: ClientChannel] = [:]
    private(set) var count = 0

    subscript(number: UInt16) -> ClientChannel? {
        @inline(__always) get {
            if Int(number) < lowChannels.count { return lowChannels[Int(number)] }
            return highChannels.isEmpty ? nil : highChannels[number]
        }
        set {
            count += (newValue == nil ? 0 : 1) - (self[number] == nil ? 0 : 1)
            guard number < ChannelTable.arrayLimit else {
                highChannels[number] = newValue
                return
            }
            while lowChannels.count <= Int(number) { lowChannels.append(nil) }
            lowChannels[Int(number)] = newValue
        }
    }

    func forEach(_ body: (ClientChannel) -> Void) {
        for channel in lowChannels { if let channel { body(channel) } }
        for (_, channel) in highChannels.sorted(by: { $0.key < $1.key }) { body(channel) }
    }

    var all: [ClientChannel] { lowChannels.compactMap(\.self) + highChannels.sorted { $0.key < $1.key }.map(\.value) }

    mutating func removeAll() { self = ChannelTable() }
}
