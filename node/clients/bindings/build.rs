//! Writes UniFFI's declarations for the public items of `tim-app`, so that signatures and comments have one source.

use std::error::Error;
use std::path::Path;

use quote::{ToTokens as _, quote};
use syn::{Attribute, Fields, FnArg, Ident, ImplItem, Item, Signature, Visibility, parse_quote};

/// The modules of `tim-app` that have public items.
const MODULES: [&str; 9] = [
    "calls",
    "error",
    "list",
    "messenger",
    "messenger/contacts",
    "messenger/keys",
    "peek",
    "records",
    "timeline",
];
/// Each has a wrapper in `src/lib.rs`.
const OBJECTS: [&str; 5] = [
    "Calls",
    "ConversationList",
    "Messenger",
    "StreamWriter",
    "Timeline",
];

fn main() -> Result<(), Box<dyn Error>> {
    let mut output = String::new();
    for module in MODULES {
        let path = format!("../app/src/{module}.rs");
        println!("cargo::rerun-if-changed={path}");
        for item in syn::parse_file(&std::fs::read_to_string(path)?)?.items {
            output += &declare(item).unwrap_or_default();
            output.push('\n');
        }
    }
    let path = Path::new(&std::env::var("OUT_DIR")?).join("interface.rs");
    Ok(std::fs::write(path, output)?)
}

fn declare(item: Item) -> Option<String> {
    let tokens = match item {
        Item::Struct(mut record) if is_public(&record.vis) && !is_object(&record.ident) => {
            let name = record.ident.clone();
            keep_comments(&mut record.attrs);
            declare_fields(&name, &mut record.fields);
            quote!(use tim_app::#name; #[uniffi::remote(Record)] #record)
        }
        Item::Enum(error) if error.ident == "Error" => return Some(declare_error(error)),
        Item::Enum(mut choice) if is_public(&choice.vis) => {
            let name = choice.ident.clone();
            keep_comments(&mut choice.attrs);
            for variant in &mut choice.variants {
                keep_comments(&mut variant.attrs);
                declare_fields(&name, &mut variant.fields);
            }
            quote!(use tim_app::#name; #[uniffi::remote(Enum)] #choice)
        }
        Item::Fn(function) if is_public(&function.vis) => {
            let runtime = function.sig.asyncness.map(|_| quote!((async_runtime = "tokio")));
            let function = forward(function.attrs, &function.sig);
            quote!(#[uniffi::export #runtime] #function)
        }
        Item::Impl(block) if block.trait_.is_none() => {
            let name = syn::parse2(block.self_ty.to_token_stream()).ok();
            let name: Ident = name.filter(is_object)?;
            let methods = block.items.into_iter().filter_map(|item| match item {
                ImplItem::Fn(method) if is_public(&method.vis) && !returns_object(&method.sig) => {
                    Some(forward(method.attrs, &method.sig))
                }
                _ => None,
            });
            quote!(#[uniffi::export(async_runtime = "tokio")] impl #name { #(#methods)* })
        }
        _ => return None,
    };
    Some(tokens.to_string())
}

/// UniFFI passes only an error's fields, so each variant of the copy has the whole message as its `reason`.
fn declare_error(error: syn::ItemEnum) -> String {
    let (mut variants, mut conversions) = (Vec::new(), Vec::new());
    for mut variant in error.variants {
        keep_comments(&mut variant.attrs);
        let (name, comments) = (variant.ident, variant.attrs);
        let mut fields: Vec<_> = variant.fields.into_iter().collect();
        fields.retain(|field| field.ident.as_ref().is_some_and(|name| name != "reason"));
        let names: Vec<_> = fields.iter().map(|field| &field.ident).collect();
        variants.push(quote!(#(#comments)* #[error("{reason}")] #name { #(#fields,)* reason: String }));
        conversions
            .push(quote!(tim_app::Error::#name { #(#names,)* .. } => Self::#name { #(#names,)* reason }));
    }
    let tokens = quote! {
        /// A failed call. `reason` has the cause and remedy.
        #[uniffi::export(Display)]
        #[derive(Debug, thiserror::Error, uniffi::Error)]
        pub enum TimError { #(#variants),* }

        #[allow(clippy::unneeded_struct_pattern, reason = "one pattern fits all variants")]
        impl From<tim_app::Error> for TimError {
            fn from(error: tim_app::Error) -> Self {
                let reason = error.to_string();
                match error { #(#conversions),* }
            }
        }
    };
    tokens.to_string()
}

/// Gives the optional fields of the records that apps create their defaults.
fn declare_fields(owner: &Ident, fields: &mut Fields) {
    for field in fields {
        keep_comments(&mut field.attrs);
        let default = match format!("{owner}.{}", field.ident.to_token_stream()).as_str() {
            "Config.device_name" => quote!("tim-app"),
            "Config.domain" | "Outgoing.text" => quote!(""),
            "Config.certificate_authorities" | "Outgoing.reply_to" | "Outgoing.file" => quote!(None),
            "Outgoing.mentions" => quote!([]),
            _ => continue,
        };
        field.attrs.push(parse_quote!(#[uniffi(default = #default)]));
    }
}

/// Returns a function or method that only calls the original.
fn forward(mut attributes: Vec<Attribute>, signature: &Signature) -> syn::ItemFn {
    keep_comments(&mut attributes);
    let name = &signature.ident;
    let arguments = signature.inputs.iter().filter_map(|input| match input {
        FnArg::Typed(argument) => Some(&argument.pat),
        FnArg::Receiver(_) => None,
    });
    let target = match signature.receiver() {
        Some(_) => quote!(self.0.#name),
        None => quote!(tim_app::#name),
    };
    let wait = signature.asyncness.map(|_| quote!(.await));
    let convert = output(signature)
        .contains("Result <")
        .then(|| quote!(.map_err(TimError::from)));
    parse_quote!(#(#attributes)* pub #signature { #target(#(#arguments),*) #wait #convert })
}

fn keep_comments(attributes: &mut Vec<Attribute>) {
    attributes.retain(|attribute| attribute.path().is_ident("doc"));
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn is_object(name: &Ident) -> bool {
    OBJECTS.iter().any(|object| name == object)
}

/// Such a method is written in `src/lib.rs`, because it wraps its result.
fn returns_object(signature: &Signature) -> bool {
    output(signature).contains("Arc <")
}

fn output(signature: &Signature) -> String {
    signature.output.to_token_stream().to_string()
}
