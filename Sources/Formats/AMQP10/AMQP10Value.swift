package import Primitives

/// A value of the AMQP 1.0 type system (part 1 of the specification). The width of its encoding is not kept.
package enum AMQP10Value: Hashable, Sendable {
    case null
    case boolean(Bool)
    case ubyte(UInt8)
    case ushort(UInt16)
    case uint(UInt32)
    case ulong(UInt64)
    case byte(Int8)
    case short(Int16)
    case int(Int32)
    case long(Int64)
    case float(Float)
    case double(Double)
    /// An IEEE 754 decimal, as its bits.
    case decimal32(UInt32)
    case decimal64(UInt64)
    case decimal128(Bits128)
    /// A Unicode code point.
    case char(UInt32)
    /// Milliseconds since 1970.
    case timestamp(Int64)
    case uuid(Bits128)
    case binary(Bytes)
    case string(String)
    case symbol(String)
    case list([AMQP10Value])
    /// The pairs in the order of their encoding.
    case map([Pair])
    /// Values of one type. Values of different types are encoded as a list.
    case array([AMQP10Value])
    indirect case described(descriptor: AMQP10Value, AMQP10Value)

    package struct Pair: Hashable, Sendable {
        package var key: AMQP10Value
        package var value: AMQP10Value

        package init(_ key: AMQP10Value, _ value: AMQP10Value) {
            self.key = key
            self.value = value
        }
    }

    /// Sixteen bytes in network order.
    package struct Bits128: Hashable, Sendable {
        package var high: UInt64
        package var low: UInt64

        package init(high: UInt64, low: UInt64) {
            self.high = high
            self.low = low
        }
    }

    /// The text of a string or a symbol; nil for other types.
    package var text: String? {
        switch self {
        case .string(let text), .symbol(let text): text
        default: nil
        }
    }
}

enum FormatCode: UInt8 {
    case described = 0x00
    case null = 0x40
    case booleanTrue = 0x41
    case booleanFalse = 0x42
    case uint0 = 0x43
    case ulong0 = 0x44
    case list0 = 0x45
    case ubyte = 0x50
    case byte = 0x51
    case smallUint = 0x52
    case smallUlong = 0x53
    case smallInt = 0x54
    case smallLong = 0x55
    case boolean = 0x56
    case ushort = 0x60
    case short = 0x61
    case uint = 0x70
    case int = 0x71
    case float = 0x72
    case char = 0x73
    case decimal32 = 0x74
    case ulong = 0x80
    case long = 0x81
    case double = 0x82
    case timestamp = 0x83
    case decimal64 = 0x84
    case decimal128 = 0x94
    case uuid = 0x98
    case binary8 = 0xA0
    case string8 = 0xA1
    case symbol8 = 0xA3
    case binary32 = 0xB0
    case string32 = 0xB1
    case symbol32 = 0xB3
    case list8 = 0xC0
    case map8 = 0xC1
    case list32 = 0xD0
    case map32 = 0xD1
    case array8 = 0xE0
    case array32 = 0xF0

    /// Whether the code is the whole value.
    var hasNoBody: Bool { rawValue >> 4 == 4 }
    /// For a type of variable size, whether its size and count have four bytes instead of one.
    var isWide: Bool { rawValue & 0x10 != 0 }
}
