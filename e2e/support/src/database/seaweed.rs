//! A real S3-compatible server: SeaweedFS, on loopback only and without telemetry.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{Supervisor, await_start, binary, new_directory, text};

/// A running server with one empty bucket; ends when dropped.
#[derive(Debug)]
pub struct Seaweed {
    port: u16,
    supervisor: Supervisor,
    /// Unix sockets that the server creates outside its directory.
    sockets: Vec<String>,
}

impl Seaweed {
    /// The bucket's name.
    pub const BUCKET: &str = "files";
    /// The only accepted access key ID.
    pub const KEY_ID: &str = "test-id";
    /// Its secret access key.
    pub const SECRET_KEY: &str = "test-secret";

    /// Starts a server.
    pub fn start() -> Result<Self> {
        let weed = binary("weed", "seaweedfs")?;
        let directory = new_directory()?;
        let file = |name: &str| text(directory.join(name));
        let identities = format!(
            r#"{{"identities": [{{"name": "tim", "actions": ["Admin"],
                "credentials": [{{"accessKey": "{}", "secretKey": "{}"}}]}}]}}"#,
            Self::KEY_ID,
            Self::SECRET_KEY
        );
        fs::write(file("s3.json"), identities)?;
        // The server writes no PID file itself.
        let mut program = ["sh", "-c", r#"cd "$0" && echo $$ > pid && exec "$@""#]
            .map(str::to_owned)
            .to_vec();
        program.extend([text(&directory), text(weed)]);
        let options = "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none \
            -master.volumeSizeLimitMB=256 -volume.minFreeSpace=0 -filer.localSocket=filer.sock \
            -s3 -s3.config=s3.json -s3.iam=false -s3.port.iceberg=0 -s3.localSocket=s3.sock";
        program.extend(options.split_whitespace().map(str::to_owned));
        let mut port = 0;
        let mut sockets = Vec::new();
        for service in ["master", "volume", "filer", "s3"] {
            let grpc = crate::free_port()?;
            port = crate::free_port()?;
            program.extend([
                format!("-{service}.port={port}"),
                format!("-{service}.port.grpc={grpc}"),
            ]);
            sockets.push(format!("/tmp/seaweedfs-{service}-grpc-{grpc}.sock"));
        }
        let supervisor = Supervisor::start(&directory, "KILL", "pid", program)?;
        let server = Self {
            port,
            supervisor,
            sockets,
        };
        await_start(&directory, || server.request("PUT", "").map(drop))?;
        Ok(server)
    }

    /// The port of the S3 API on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The URL of the S3 API.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Counts the objects, and the multipart uploads that are neither complete nor aborted.
    pub fn contents(&self) -> Result<(usize, usize)> {
        let count = |query, tag| anyhow::Ok(self.request("GET", query)?.matches(tag).count());
        Ok((count("", "<Contents>")?, count("?uploads=", "<Upload>")?))
    }

    /// Returns whether any object is in a directory of this name.
    pub fn has_directory(&self, name: &str) -> Result<bool> {
        Ok(self.request("GET", "")?.contains(&format!("/{name}/")))
    }

    /// Deletes the first object of about `size` bytes in a directory of this name.
    pub fn delete_by_size(&self, directory: &str, size: usize) -> Result<()> {
        let listing = self.request("GET", "")?;
        let key = listing.split("<Contents>").find_map(|entry| {
            let field = |tag: &str| entry.split_once(tag)?.1.split('<').next();
            let is_near = field("<Size>")?.parse::<usize>().ok()?.abs_diff(size) < size / 100;
            field("<Key>").filter(|key| is_near && key.contains(&format!("/{directory}/")))
        });
        let key = key.ok_or_else(|| anyhow::anyhow!("no such object in {listing}"))?;
        self.request("DELETE", &format!("/{key}")).map(drop)
    }

    /// Enables Object Lock, with a default retention of one day.
    pub fn lock(&self) -> Result<()> {
        let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
            <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        let xml = "content-type: application/xml";
        let unsigned = "x-amz-content-sha256: UNSIGNED-PAYLOAD";
        for (query, body) in [("?versioning=", versioning), ("?object-lock=", lock)] {
            self.request_with(
                "PUT",
                query,
                &["--header", xml, "--header", unsigned, "--data-binary", body],
            )?;
        }
        Ok(())
    }

    fn request(&self, method: &str, query: &str) -> Result<String> {
        self.request_with(method, query, &[])
    }

    fn request_with(&self, method: &str, query: &str, options: &[&str]) -> Result<String> {
        let output = Command::new(binary("curl", "curl")?)
            .args([
                "--silent",
                "--show-error",
                "--fail",
                "--noproxy",
                "*",
                "--max-time",
                "30",
            ])
            .args(options)
            .args([
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
                "--request",
                method,
                "--user",
            ])
            .arg(format!("{}:{}", Self::KEY_ID, Self::SECRET_KEY))
            .arg(format!("{}/{}{query}", self.endpoint(), Self::BUCKET))
            .output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        drop(self.supervisor.pipe.take());
        let _ = self.supervisor.process.wait();
        for socket in &self.sockets {
            let _ = fs::remove_file(socket);
        }
    }
}
