import Hummingbird

/// Answers `OPTIONS`, and unsupported methods with 405. As in RabbitMQ, both list the path's methods in `Allow`.
enum AllowedMethods {
    /// Must be called after all other routes have been registered.
    static func addRoutes(to router: Router<ManagementContext>) {
        let known: [HTTPRequest.Method] = [.get, .put, .post, .delete, .patch]
        for routes in Dictionary(grouping: router.routes, by: \.path.description).values {
            let path = routes[0].path
            let taken = routes.map(\.method)
            let names = taken.map(\.rawValue) + (taken.contains(.get) ? ["HEAD"] : []) + ["OPTIONS"]
            let headers: HTTPFields = [.allow: names.sorted().joined(separator: ", ")]
            router.on(path, method: .options) { _, _ in Response(status: .ok, headers: headers) }
            for method in known where !taken.contains(method) {
                router.on(path, method: method) { _, _ -> Response in
                    throw HTTPError(.methodNotAllowed, headers: headers)
                }
            }
        }
    }
}
