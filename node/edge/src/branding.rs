//! Applies the section `[chat_page]` to the page's files. Without settings, they are served unchanged.
//!
//! The node does this once, at start, so the page needs no further request and never shows the defaults
//! first.

mod logo;
mod palette;

use bytes::Bytes;
use logo::{Logo, PNG};
use serde_json::json;
use tim_catalogue::Report;
use tim_config::ChatPage;

pub(crate) const LOGO_PATH: &str = "/chat/logo";
pub(crate) const MANIFEST_PATH: &str = "/chat/app.webmanifest";
pub(crate) const WORKER_PATH: &str = "/chat/service_worker.js";
/// The page's URL, relative to its files, which keeps a proxy's path prefix.
pub(crate) const PAGE_URL: &str = "../chat";

/// The name in `index.html` and `service_worker.js`.
const DEFAULT_NAME: &str = "TimCluster chat";
/// `--fill` of `app.css`.
const DEFAULT_ACCENT: [u8; 3] = [0x25, 0x63, 0xd9];

/// The validated settings, and the content of the logo's file.
#[derive(Debug)]
pub(crate) struct Branding {
    config: ChatPage,
    pub(crate) logo: Option<Logo>,
}

impl Branding {
    pub(crate) fn load(config: &ChatPage) -> Result<Self, Report> {
        let has_logo = !config.logo_file.as_os_str().is_empty();
        Ok(Self {
            logo: has_logo.then(|| Logo::read(&config.logo_file)).transpose()?,
            config: config.clone(),
        })
    }

    /// Returns what is served for an embedded file.
    pub(crate) fn apply(&self, path: &str, content: &'static [u8]) -> Bytes {
        let text = || String::from_utf8_lossy(content).into_owned();
        match (path, self.config.accents()) {
            ("/chat", _) => self.document(text()).into(),
            ("/chat/app.css", Some(accents)) => format!("{}{}", text(), palette::rule(accents)).into(),
            (WORKER_PATH, _) => {
                let [default, name] = [DEFAULT_NAME, self.name()].map(|name| json!(name).to_string());
                text().replace(&default, &name).into()
            }
            _ => Bytes::from_static(content),
        }
    }

    /// Returns the web app manifest, unless the page is a demo.
    pub(crate) fn manifest(&self) -> Option<String> {
        let icon = match &self.logo {
            Some(logo) => json!({"src": "logo", "type": logo.content_type, "sizes": logo.sizes}),
            None => json!({"src": "icon.png", "type": PNG, "sizes": "512x512", "purpose": "any maskable"}),
        };
        // An `id` would be relative to the origin, and so lose a path prefix. Its default is `start_url`.
        let manifest = json!({
            "name": self.name(),
            "start_url": PAGE_URL,
            "scope": PAGE_URL,
            "display": "standalone",
            "theme_color": palette::hex(self.config.accents().map_or(DEFAULT_ACCENT, |[light, _]| light)),
            "icons": [icon],
        });
        (!self.config.demo).then(|| manifest.to_string())
    }

    fn name(&self) -> &str {
        match self.config.name.as_str() {
            "" => DEFAULT_NAME,
            name => name,
        }
    }

    fn document(&self, mut html: String) -> String {
        if self.logo.is_some() {
            html = html.replace("chat/icon.svg", "chat/logo");
        }
        if !self.config.demo {
            // iOS takes only a PNG.
            let icon = match &self.logo {
                None => "<link rel=\"apple-touch-icon\" href=\"chat/icon.png\">\n",
                Some(logo) if logo.content_type == PNG => {
                    "<link rel=\"apple-touch-icon\" href=\"chat/logo\">\n"
                }
                Some(_) => "",
            };
            let links = format!("<link rel=\"manifest\" href=\"chat/app.webmanifest\">\n{icon}</head>");
            html = html.replace("</head>", &links);
        }
        // The name comes last, so that nothing in it is replaced.
        if !self.config.name.is_empty() {
            let name = self.config.name.replace('&', "&amp;").replace('<', "&lt;");
            html = html.replace(
                &format!(">{DEFAULT_NAME}<"),
                &format!(" translate=\"no\">{name}<"),
            );
        }
        html
    }
}
