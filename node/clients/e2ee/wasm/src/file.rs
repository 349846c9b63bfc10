//! Streaming encryption of attachments.

use std::mem;

use wasm_bindgen::prelude::*;

use crate::Failure;

/// Returns the size of the upload for a file of `size` bytes.
#[wasm_bindgen(js_name = encryptedSize)]
#[must_use]
pub fn encrypted_size(size: f64) -> f64 {
    tim_e2ee::encrypted_size(size as u64) as f64
}

/// Encrypts one file with a new key.
#[wasm_bindgen]
#[derive(Default)]
pub struct FileEncryptor {
    encryptor: tim_e2ee::FileEncryptor,
    description: String,
}

#[wasm_bindgen]
impl FileEncryptor {
    /// Generates the key.
    #[wasm_bindgen(constructor)]
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the next bytes of the upload.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.encryptor.push(bytes)
    }

    /// Returns the last bytes of the upload.
    pub fn finish(&mut self, name: &str, media_type: &str) -> Result<Vec<u8>, Failure> {
        let (last, attachment) = mem::take(&mut self.encryptor).finish(name, media_type);
        self.description = serde_json::to_string(&attachment)?;
        Ok(last)
    }

    /// After `finish`, returns the JSON that describes the file in its message.
    #[must_use]
    pub fn description(&self) -> String {
        self.description.clone()
    }
}

/// Decrypts one file.
#[wasm_bindgen]
pub struct FileDecryptor(tim_e2ee::FileDecryptor);

#[wasm_bindgen]
impl FileDecryptor {
    /// Takes the JSON that describes the file.
    #[wasm_bindgen(constructor)]
    pub fn new(description: &str) -> Result<FileDecryptor, Failure> {
        let attachment = serde_json::from_slice(description.as_bytes())?;
        Ok(Self(tim_e2ee::FileDecryptor::new(&attachment)))
    }

    /// Returns the next bytes of the file. Use them only once `finish` has succeeded.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Vec<u8>, Failure> {
        Ok(self.0.push(bytes)?)
    }

    /// Checks the whole file, returns its last bytes, and frees this object.
    pub fn finish(self) -> Result<Vec<u8>, Failure> {
        Ok(self.0.finish()?)
    }
}
