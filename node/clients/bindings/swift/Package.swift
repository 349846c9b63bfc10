// swift-tools-version:5.9
// ../build adds the generated source and the XCFramework to a copy of this directory.
import PackageDescription

let package = Package(
    name: "TimCluster",
    platforms: [.iOS(.v15), .macOS(.v12)],
    products: [.library(name: "TimCluster", targets: ["TimCluster"])],
    targets: [
        .binaryTarget(name: "TimClusterFFI", path: "TimClusterFFI.xcframework"),
        .target(name: "TimCluster", dependencies: ["TimClusterFFI"], linkerSettings: [.linkedFramework("Security")]),
    ]
)
