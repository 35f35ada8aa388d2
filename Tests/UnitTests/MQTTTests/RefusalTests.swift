import MQTT
import Primitives
import Testing

@Suite struct RefusalTests {
    /// Each line has the expected reason code (00 for a valid packet), a packet without its length, and a description.
    private func check(_ version: MQTTVersion, _ table: String) {
        for line in table.split(separator: "\n") {
            let bytes = wire(String(line.prefix { $0 != ";" }))
            #expect(refusal(framed(Array(bytes.dropFirst())), version) == bytes[0], "\(line)")
        }
    }

    @Test func validatesConnectPackets() {
        check(
            .v5,
            """
            00  10 0004 'MQTT 05 02 0000 00 0000; an empty client identifier
            81  10 0004 'HTTP 05 02 0000 00 0000; another protocol name
            84  10 0004 'MQTT 06 02 0000 00 0000; an unknown level
            84  10 0006 'MQIsdp 04 02 0000 0000; a level of the other name
            81  11 0004 'MQTT 04 02 0000 0000; flags in the fixed header
            00  11 0006 'MQIsdp 03 03 0000 0001 'c; MQTT 3.1 ignores unused flags
            81  10 0004 'MQTT 04 03 0000 0000; the reserved flag
            81  10 0004 'MQTT 04 0a 0000 0000; a will QoS without a will
            81  10 0004 'MQTT 04 22 0000 0000; will retain without a will
            81  10 0004 'MQTT 04 1e 0000 0000 0001 'w 0000; will QoS 3
            81  10 0004 'MQTT 04 06 0000 0000 0001 '# 0000; a wildcard in the will topic
            81  10 0004 'MQTT 04 42 0000 0000 0001 'p; a password without a user
            00  10 0004 'MQTT 05 42 0000 00 0000 0001 'p; MQTT 5.0 allows that
            81  10 0004 'MQTT 04 82 0000 0000; a missing user name
            81  10 0004 'MQTT 04 02 0000 0000 00; a byte after the last field
            85  10 0004 'MQTT 05 02 0000 00 0001 01; a control character in the client identifier
            82  10 0004 'MQTT 05 02 0000 03 210000 0000; Receive Maximum 0
            82  10 0004 'MQTT 05 02 0000 05 2700000000 0000; Maximum Packet Size 0
            82  10 0004 'MQTT 05 02 0000 03 160000 0000; authentication data without a method
            82  10 0004 'MQTT 05 06 0000 00 0000 03 230001 0001 'w 0000; a topic alias in a will
            """)
    }

    @Test func validatesPublishPackets() {
        check(
            .v5,
            """
            81  36 0001 't 0001 00; QoS 3
            81  38 0001 't 00; DUP at QoS 0
            82  32 0001 't 0000 00; packet identifier 0
            81  30 0003 'a/+ 00; a wildcard
            81  30 0000 00; no topic
            00  30 0000 03 230001; a topic alias instead of the topic
            81  30 ffff 't 00; a topic that is longer than the packet
            81  30 0001 't ffffff7f 0101; properties that are longer than the packet
            81  30 0001 't 03 09ffff 'payload; a value that is longer than the properties
            81  30 0001 't 8000; an overlong property length
            81  30 0001 't 02 7f00; an unknown property
            82  30 0001 't 04 0101 0101; a repeated property
            00  30 0001 't 0a 2600000000 2600000000; repeated user properties
            82  30 0001 't 02 0102; payload format 2
            82  30 0001 't 02 0b01; a subscription identifier from a client
            82  30 0001 't 04 08 0001 '#; a wildcard in the response topic
            81  30 0001 't 04 03 0001 ff; a content type that is not UTF-8
            00  30 0001 't 04 09 0001 ff; correlation data is binary
            """)
    }

    @Test func validatesOtherPackets() {
        check(
            .v5,
            """
            82  00; packet type 0
            81  c0 00; PINGREQ with a body
            81  c1; PINGREQ with flags
            81  60 0001; PUBREL without its flags
            82  40 0000; packet identifier 0
            00  40 0001 10 04 1f 0001 'r; a reason code and a reason string
            82  40 0001 92; a reason code of PUBREL in PUBACK
            00  62 0001 92; the same in PUBREL
            82  70 0001 97; a reason code of PUBACK in PUBCOMP
            81  80 0001 00 0001 'a 00; SUBSCRIBE without its flags
            81  82 0001 00; no filter
            81  82 0001 00 0001 'a; no options
            81  82 0001 00 0001 'a 30; retain handling 3
            81  82 0001 00 0002 'a# 00; an invalid filter
            82  82 0001 02 0b00 0001 'a 00; subscription identifier 0
            82  82 0001 04 0b01 0b02 0001 'a 00; two subscription identifiers
            82  82 0001 00 000a '$share/g/a 04; No Local on a shared subscription
            81  a2 0001 02 0b01 0001 'a; a subscription identifier in UNSUBSCRIBE
            00  e0 04 05 1100000001; DISCONNECT with a session expiry interval
            82  e0 00 02 0101; a property of PUBLISH in DISCONNECT
            """)
        check(
            .v311,
            """
            81  40 0001 00; a reason code
            81  e0 00; a reason code
            81  82 0001 0001 'a 04; an option of MQTT 5.0
            """)
    }

    @Test func theFiltersOfOnePacketAreLimited() {
        let filter = wire("0001 'a")
        let full = wire("a2 0001") + repeatElement(filter, count: Subscribe.maxFilters).joined()
        #expect(refusal(framed(full), .v311) == 0)
        #expect(refusal(framed(full + filter), .v311) == ReasonCode.quotaExceeded.rawValue)
    }

    /// The first row is figure 1-2 of MQTT 5.0. Then come a byte order mark, control characters, non-characters,
    /// U+0000, an overlong form, a surrogate, a truncated character and a value above U+10FFFF.
    @Test(arguments: [
        ("41 f0aa9b94", true, true), ("efbbbf", true, true), ("0a", true, false), ("7f", true, false),
        ("c29f", true, false), ("efb790", true, false), ("efbfbf", true, false), ("41 00", false, false),
        ("c080", false, false), ("eda080", false, false), ("e282", false, false), ("f4908080", false, false),
    ])
    func stringsAreUTF8AndNamesHaveNoControlCharacters(bytes: String, isText: Bool, isName: Bool) {
        #expect(wire(bytes).withUnsafeBytes { MQTTText.isValid($0) } == isText)
        #expect(wire(bytes).withUnsafeBytes { MQTTText.isValid($0, isName: true) } == isName)
    }
}
