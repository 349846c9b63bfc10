//! Recognises a local Kubernetes cluster, and the command that loads an image archive into it.

use serde_json::Value;
use std::path::Path;

/// The hosts at which kind and k3d publish an API server on this machine.
const LOCAL_HOSTS: [&str; 5] = [
    "127.0.0.1",
    "[::1]",
    "0.0.0.0",
    "localhost",
    "host.docker.internal",
];
/// The API server of `e2e/cluster`.
const TEST_SERVER: &str = "https://198.18.0.1:6443";

/// Returns the command, to which the archive is appended, for an entry of a kubeconfig's `clusters`.
///
/// A local address alone is not enough, because it may be a tunnel to production.
pub(super) fn of(entry: &Value, checkout: &Path) -> Option<Vec<String>> {
    let name = entry["name"].as_str()?;
    let server = entry["cluster"]["server"].as_str()?;
    let words = |words: &[&str]| Some(words.iter().map(|&word| word.to_owned()).collect::<Vec<_>>());
    let mut extensions = entry["cluster"]["extensions"].as_array().into_iter().flatten();
    if extensions.any(|named| named["extension"]["provider"] == "minikube.sigs.k8s.io") {
        return words(&["minikube", "--profile", name, "image", "load"]);
    }
    if server == TEST_SERVER {
        return words(&[checkout.join("e2e/cluster/cluster").to_str()?, "load"]);
    }
    let address: hyper::Uri = server.parse().ok()?;
    let is_local = LOCAL_HOSTS.contains(&address.host()?);
    match name.split_once('-').filter(|_| is_local)? {
        ("kind", name) => words(&["kind", "load", "image-archive", "--name", name]),
        ("k3d", name) => words(&["k3d", "image", "import", "--cluster", name]),
        _ => None,
    }
}

/// Returns how to use the cluster of a desktop app. The command depends on the app's container runtime, which
/// a kubeconfig does not show.
pub(super) fn advice(entry: &Value) -> Option<String> {
    let name = entry["name"].as_str()?;
    let (context, has_containerd) = match name {
        "docker-desktop" => ("desktop-linux", false),
        "orbstack" => (name, false),
        "rancher-desktop" | "colima" => (name, true),
        _ if name.starts_with("colima-") => (name, true),
        _ => return None,
    };
    let mut advice = format!("add --load-with 'docker --context {context} load --input'");
    if has_containerd {
        advice += ", or for the containerd runtime --load-with 'nerdctl --namespace k8s.io load --input'";
    }
    Some(advice)
}

/// Returns the command for `--load-with`.
pub(super) fn custom(command: &str) -> Vec<String> {
    let script = format!("{command} \"$1\"");
    ["sh", "-c", script.as_str(), "sh"].map(str::to_owned).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn loader(name: &str, server: &str, provider: &str) -> String {
        let extensions = json!([{"extension": {"provider": provider}}]);
        let entry = json!({"name": name, "cluster": {"server": server, "extensions": extensions}});
        of(&entry, Path::new("/src")).unwrap_or_default().join(" ")
    }

    #[test]
    fn only_local_clusters_have_a_loader() {
        for (name, server, expected) in [
            (
                "kind-my-dev",
                "https://127.0.0.1:40123",
                "kind load image-archive --name my-dev",
            ),
            (
                "k3d-k3s-default",
                "https://0.0.0.0:40123",
                "k3d image import --cluster k3s-default",
            ),
            ("any", TEST_SERVER, "/src/e2e/cluster/cluster load"),
            ("kind-of-production", "https://k8s.example.org", ""),
            ("tunnel-to-production", "https://127.0.0.1:6443", ""),
            ("minikube", "https://k8s.example.org", ""),
        ] {
            assert_eq!(loader(name, server, ""), expected, "{name}");
        }
        assert_eq!(
            loader("dev", "https://192.168.49.2:8443", "minikube.sigs.k8s.io"),
            "minikube --profile dev image load"
        );
    }
}
