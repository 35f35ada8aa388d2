import CConsoleFiles
package import Hummingbird
import NIOCore

/// Serves the web console at `/`: a single page whose files are embedded in the executable and which uses the HTTP API.
package struct Console {
    /// The name prefix of the files of `warren local ui`, whose controls a server must not offer.
    private static let localPrefix = "local"

    private static let files: [String: ByteBuffer] = {
        var files: [String: ByteBuffer] = [:]
        var index: UInt32 = 0
        while let file = warren_console_file_at(index)?.pointee {
            let bytes = UnsafeRawBufferPointer(start: file.bytes, count: Int(file.size))
            files[String(cString: file.name)] = ByteBuffer(bytes: bytes)
            index += 1
        }
        return files
    }()

    func addRoutes(to router: Router<ManagementContext>) {
        router.get("/") { _, _ in try Console.page("index.html") }
        router.get("console/:file") { _, context in
            let name = try context.part("file")
            guard !name.hasPrefix(Console.localPrefix) else { throw HTTPError(.notFound) }
            return try Console.asset(name)
        }
    }

    package static func page(_ name: String) throws -> Response { try answer(name, type: "text/html") }

    package static func asset(_ name: String) throws -> Response {
        guard !name.hasSuffix(".html") else { throw HTTPError(.notFound) }
        return try answer(name, type: name.hasSuffix(".css") ? "text/css" : "text/javascript")
    }

    private static func answer(_ name: String, type: String) throws -> Response {
        guard let content = files[name] else { throw HTTPError(.notFound) }
        return Response(
            status: .ok,
            headers: [
                .contentType: type + "; charset=utf-8",
                // A browser must not keep using the previous release's files after an upgrade.
                .cacheControl: "no-cache",
                .contentSecurityPolicy: "default-src 'self'; img-src data:; frame-ancestors 'none'; base-uri 'none'",
            ], body: .init(byteBuffer: content))
    }
}
