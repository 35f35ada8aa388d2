import AMQP
import Gateway
import Primitives

extension PropertyTrimmer {
    /// The property flags and list of a returned message. Removes the broker's headers, or else all headers, as needed
    /// to fit, because an oversized frame would make the client lose its connection.
    static func returned(_ properties: UnsafeRawBufferPointer, maxSize: Int) -> Bytes {
        // Some clients apply the frame limit to the payload alone. They also accept frames of that size.
        let maxSize = maxSize + FrameFormat.overhead
        if properties.count <= maxSize { return Bytes(copying: properties) }
        if let shorter = shorten(properties, to: maxSize) { return shorter }
        var withoutHeaders = (try? BasicProperties(decoding: properties)) ?? BasicProperties()
        withoutHeaders.headers = nil
        return withoutHeaders.encoded()
    }
}

extension ConnectionTuning {
    /// The maximum size in bytes of the property flags and list in a header frame.
    var propertiesLimit: Int { frameMax == 0 ? .max : Int(frameMax) - FrameFormat.overhead - 12 }
}
