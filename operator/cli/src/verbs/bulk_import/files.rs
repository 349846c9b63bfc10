//! Finds the files that messages attach.

use std::path::{Path, PathBuf};

/// Returns a file inside `directory`, or why it cannot be imported. An export must not make its importer
/// upload other files.
pub(super) async fn locate(directory: &Path, path: &str, bytes_max: u64) -> Result<PathBuf, String> {
    let unreadable = |error: std::io::Error| format!("file.path: {path}: {error}");
    let directory = tokio::fs::canonicalize(directory).await.map_err(unreadable)?;
    let file = tokio::fs::canonicalize(directory.join(path))
        .await
        .map_err(unreadable)?;
    let found = tokio::fs::metadata(&file).await.map_err(unreadable)?;
    let cause = if !file.starts_with(&directory) {
        "it is outside the import file's directory; move it there".to_owned()
    } else if !found.is_file() {
        "it is not a regular file".to_owned()
    } else if bytes_max == 0 {
        "the cluster has no attachment store; configure one, or leave the file out".to_owned()
    } else if found.len() > bytes_max {
        format!(
            "it has {} bytes; raise attachments.file_bytes_max, which is {bytes_max}",
            found.len()
        )
    } else {
        return Ok(file);
    };
    Err(format!("file.path: {path}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_files_inside_the_directory_are_found() {
        let outer = tempfile::tempdir().unwrap();
        let inner = outer.path().join("export");
        let secret = outer.path().join("secret");
        std::fs::create_dir(&inner).unwrap();
        std::fs::write(inner.join("photo"), "12345").unwrap();
        std::fs::write(&secret, "1").unwrap();
        std::os::unix::fs::symlink(&secret, inner.join("link")).unwrap();
        assert!(locate(&inner, "photo", 5).await.is_ok());
        for (path, cause) in [
            ("../secret", "outside"),
            (secret.to_str().unwrap(), "outside"),
            ("link", "outside"),
            (".", "not a regular file"),
            ("photo", "attachments.file_bytes_max"),
        ] {
            let error = locate(&inner, path, 4).await.unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
