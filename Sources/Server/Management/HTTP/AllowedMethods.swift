import Hummingbird

/// Answers `OPTIONS`, and unsupported methods with 405. As in RabbitMQ, both list the path's methods in `Allow`.
enum AllowedMethods {
    /// Must be called after all other routes have been registered.
    static func addRoutes(to router: Router<ManagementContext>) {
        let allMethods: [HTTPRequest.Method] = [.get, .put, .post, .delete, .patch]
        for routes in Dictionary(grouping: router.routes, by: \.path.description).values {
            let path = routes[0].path
            let routedMethods = routes.map(\.method)
            let names = routedMethods.map(\.rawValue) + (routedMethods.contains(.get) ? ["HEAD"] : []) + ["OPTIONS"]
            let headers: HTTPFields = [.allow: names.sorted().joined(separator: ", ")]
            router.on(path, method: .options) { _, _ in Response(status: .ok, headers: headers) }
            for method in allMethods where !routedMethods.contains(method) {
                router.on(path, method: method) { _, _ -> Response in
                    throw HTTPError(.methodNotAllowed, headers: headers)
                }
            }
        }
    }
}
