import AMQP
import Gateway
import Primitives

extension PropertyTrimmer {
    /// Flags and list for the client that has published them: without the broker's headers as far as it takes, or
    /// without any, as it would lose the connection with a frame that it cannot read.
    static func returned(_ properties: UnsafeRawBufferPointer, maxSize: Int) -> Bytes {
        // Some clients fill a frame's payload alone up to the limit; who does reads such frames, too.
        let maxSize = maxSize + FrameFormat.overhead
        if properties.count <= maxSize { return Bytes(copying: properties) }
        if let shorter = shorten(properties, to: maxSize) { return shorter }
        var bare = (try? BasicProperties(decoding: properties)) ?? BasicProperties()
        bare.headers = nil
        return bare.encoded()
    }
}

extension ConnectionTuning {
    /// Most octets of flags and properties in a header frame.
    var propertiesLimit: Int { frameMax == 0 ? .max : Int(frameMax) - FrameFormat.overhead - 12 }
}
