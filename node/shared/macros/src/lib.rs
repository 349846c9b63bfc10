//! Attributes that keep the node's async code quick to compile, and one for its tests.
//!
//! `async_trait` and similar macros give each borrow its own lifetime and relate them in a `where` clause.
//! With such a clause in scope, rustc cannot reuse its proofs that the awaited futures are `Send`, and
//! repeats them in every function.

use proc_macro::TokenStream;
use proc_macro2::{Span, TokenTree};
use quote::{format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{
    FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, Lifetime, ParenthesizedGenericArguments, PatIdent, Path,
    ReceiverKind, ReturnType, Signature, Type, TypeFnPtr, TypePath, TypeReference, parse_macro_input,
    parse_quote,
};

/// Makes an `async fn` return a boxed `Send` future, so that the crates that await it do not compile its body
/// again.
///
/// The arguments' elided lifetimes become the lifetime of the future, unless they are behind a reference. No
/// other bound is added: write `impl Trait + Send + '_`, and take `&self` if `Self` has a lifetime.
///
/// The future owns the arguments, except what a pattern discards with `_` or `..`.
#[proc_macro_attribute]
pub fn boxed(_: TokenStream, function: TokenStream) -> TokenStream {
    let mut function = parse_macro_input!(function as ImplItemFn);
    box_future(&mut function);
    quote!(#function).into()
}

/// Replaces `#[async_trait]` on an implementation for a type of this crate.
///
/// The body of each async method moves into a [`macro@boxed`] inherent method, whose future the trait's
/// method returns.
#[proc_macro_attribute]
pub fn boxed_impl(_: TokenStream, implementation: TokenStream) -> TokenStream {
    let mut implementation = parse_macro_input!(implementation as ItemImpl);
    let Some((trait_path, _)) = implementation.trait_.clone() else {
        return quote!(compile_error!("use #[boxed] on the methods of an inherent impl");).into();
    };
    let bodies = implementation.items.iter_mut().filter_map(|item| match item {
        ImplItem::Fn(method) if method.sig.asyncness.is_some() => Some(move_body(method, &trait_path)),
        _ => None,
    });
    let bodies: Vec<ImplItemFn> = bodies.collect();
    let (generics, _, where_clause) = implementation.generics.split_for_impl();
    let self_type = &implementation.self_ty;
    quote! {
        impl #generics #self_type #where_clause { #(#bodies)* }
        #implementation
    }
    .into()
}

/// Declares a test of the node on virtual time. It calls `isolate` in `node/tests/support/virtual_time.rs`.
#[proc_macro_attribute]
pub fn scenario(_: TokenStream, function: TokenStream) -> TokenStream {
    let ImplItemFn {
        attrs, sig, block, ..
    } = parse_macro_input!(function as ImplItemFn);
    let name = &sig.ident;
    quote! {
        #[test]
        #(#attrs)*
        fn #name() {
            #sig #block
            crate::support::virtual_time::isolate(module_path!(), stringify!(#name), || Box::pin(#name()));
        }
    }
    .into()
}

fn box_future(function: &mut ImplItemFn) {
    let signature = &mut function.sig;
    let lifetime = name_lifetimes(signature, Depth::Outermost, |_| parse_quote!('boxed)).pop();
    let output = return_boxed(signature, lifetime);
    let owned = owned_arguments(function);
    let statements = &function.block.stmts;
    // An async block infers its type from its first `return`. This one makes later values coerce to the
    // declared type.
    function.block = parse_quote!({
        Box::pin(async move {
            if let Some(output) = None::<#output> {
                return output;
            }
            #(let _ = &#owned;)*
            #(#statements)*
        })
    });
    function.attrs.push(parse_quote! {
        #[allow(clippy::type_complexity, reason = "the declared return type is simple")]
    });
}

/// Returns the arguments that the future must capture whole. An async block alone captures only the fields
/// that it uses, and would release a guard before the body runs.
fn owned_arguments(function: &mut ImplItemFn) -> Vec<Ident> {
    let mut bindings = Bindings(Vec::new());
    for input in &mut function.sig.inputs {
        match input {
            FnArg::Receiver(receiver) if !matches!(receiver.kind, ReceiverKind::Reference(..)) => {
                bindings.0.push(receiver.self_token.into());
            }
            FnArg::Typed(typed) if !matches!(*typed.ty, Type::Reference(_)) => {
                bindings.visit_pat_mut(&mut typed.pat);
            }
            _ => {}
        }
    }
    // Capturing an argument that is unused by mistake would hide rustc's warning.
    let body = &function.block;
    bindings
        .0
        .retain(|name| name == "self" || name.to_string().starts_with('_') || mentions(quote!(#body), name));
    bindings.0
}

fn mentions(tokens: proc_macro2::TokenStream, name: &Ident) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Ident(ident) => ident == *name,
        TokenTree::Group(group) => mentions(group.stream(), name),
        _ => false,
    })
}

/// The variables that patterns bind.
struct Bindings(Vec<Ident>);

impl VisitMut for Bindings {
    fn visit_pat_ident_mut(&mut self, pattern: &mut PatIdent) {
        self.0.push(pattern.ident.clone());
    }
}

/// Returns a boxed inherent method with the body of `method`, and makes `method` call it.
fn move_body(method: &mut ImplItemFn, trait_path: &Path) -> ImplItemFn {
    let mut body = method.clone();
    let trait_name = trait_path.segments.last().map(|last| last.ident.to_string());
    let name = format_ident!(
        "{}_for_{}",
        method.sig.ident,
        trait_name.unwrap_or_default().to_lowercase()
    );
    body.sig.ident = name.clone();
    AssociatedTypes(trait_path).visit_impl_item_fn_mut(&mut body);
    box_future(&mut body);

    let mut arguments = Vec::new();
    for (index, input) in method.sig.inputs.iter_mut().enumerate() {
        arguments.push(match input {
            FnArg::Receiver(receiver) => receiver.self_token.into(),
            FnArg::Typed(typed) => {
                let argument = format_ident!("argument_{index}");
                *typed.pat = parse_quote!(#argument);
                argument
            }
        });
    }
    method.attrs.clear();
    method.block = parse_quote!({ Self::#name(#(#arguments),*) });

    // The signature that `async_trait` gives the method in the trait.
    let lifetimes = name_lifetimes(&mut method.sig, Depth::All, |index| {
        Lifetime::new(&format!("'life{index}"), Span::call_site())
    });
    let generics = &mut method.sig.generics;
    generics.params.push(parse_quote!('future));
    generics.where_clause = Some(parse_quote!(where #(#lifetimes: 'future,)* Self: 'future));
    return_boxed(&mut method.sig, Some(parse_quote!('future)));
    body
}

/// Makes an async signature return a boxed future that lives for `lifetime`. Returns the future's output
/// type.
fn return_boxed(signature: &mut Signature, lifetime: Option<Lifetime>) -> Type {
    let output = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, output) => (**output).clone(),
    };
    let lifetime = lifetime.iter();
    signature.asyncness = None;
    signature.output = parse_quote! {
        -> ::core::pin::Pin<Box<dyn ::core::future::Future<Output = #output> + Send #(+ #lifetime)*>>
    };
    output
}

/// Replaces the n-th elided lifetime of the arguments with `name(n)`. Declares and returns the distinct
/// names.
fn name_lifetimes(signature: &mut Signature, depth: Depth, name: fn(usize) -> Lifetime) -> Vec<Lifetime> {
    let mut borrows = Borrows {
        depth,
        name,
        named: Vec::new(),
    };
    for input in &mut signature.inputs {
        borrows.visit_fn_arg_mut(input);
    }
    borrows.named.dedup();
    for lifetime in borrows.named.iter().rev() {
        signature.generics.params.insert(0, parse_quote!(#lifetime));
    }
    borrows.named
}

/// Which elided lifetimes get a name.
#[derive(PartialEq)]
enum Depth {
    /// Not those behind a reference. They outlive it anyway, and may be invariant, as in `&mut Foo<'_>`.
    Outermost,
    All,
}

struct Borrows {
    depth: Depth,
    name: fn(usize) -> Lifetime,
    named: Vec<Lifetime>,
}

impl Borrows {
    fn lifetime(&mut self) -> Lifetime {
        let lifetime = (self.name)(self.named.len());
        self.named.push(lifetime.clone());
        lifetime
    }
}

impl VisitMut for Borrows {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = self.lifetime();
        }
    }

    fn visit_receiver_kind_mut(&mut self, kind: &mut ReceiverKind) {
        if let ReceiverKind::Reference(_, lifetime @ None, _) = kind {
            *lifetime = Some(self.lifetime());
        }
        visit_mut::visit_receiver_kind_mut(self, kind);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        let lifetime = reference.lifetime.get_or_insert_with(|| parse_quote!('_));
        self.visit_lifetime_mut(lifetime);
        if self.depth == Depth::All {
            self.visit_type_mut(&mut reference.elem);
        }
    }

    // The lifetimes in `Fn(&T)` and `fn(&T)` belong to the callback.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut ParenthesizedGenericArguments) {}

    fn visit_type_fn_ptr_mut(&mut self, _: &mut TypeFnPtr) {}
}

/// Rewrites `Self::Name` as `<Self as Trait>::Name`, which an inherent method requires.
struct AssociatedTypes<'a>(&'a Path);

impl VisitMut for AssociatedTypes<'_> {
    fn visit_type_mut(&mut self, visited: &mut Type) {
        if let Type::Path(TypePath {
            qself: None, path, ..
        }) = visited
            && path.segments.len() == 2
            && path.segments[0].ident == "Self"
        {
            let trait_path = self.0;
            let name = &path.segments[1];
            *visited = parse_quote!(<Self as #trait_path>::#name);
        }
        visit_mut::visit_type_mut(self, visited);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn borrows_share_one_lifetime_without_a_where_clause() {
        let mut function: ImplItemFn = parse_quote! {
            async fn change(&self, name: &'static str, rows: &[Row<'_>], change: &dyn Fn(&mut Row)) {}
        };
        box_future(&mut function);
        let expected: Signature = parse_quote! {
            fn change<'boxed>(
                &'boxed self, name: &'static str, rows: &'boxed [Row<'_>], change: &'boxed dyn Fn(&mut Row)
            ) -> ::core::pin::Pin<Box<dyn ::core::future::Future<Output = ()> + Send + 'boxed>>
        };
        let signature = &function.sig;
        assert_eq!(quote!(#signature).to_string(), quote!(#expected).to_string());
    }

    #[test]
    fn future_captures_guards_and_partly_used_arguments() {
        let mut function: ImplItemFn = parse_quote! {
            async fn store(self, (batch, _permit): (Batch, Permit), unused: u8, table: &Table) {
                table.write(batch.rows).await;
            }
        };
        box_future(&mut function);
        let captures = quote!(let _ = &self; let _ = &batch; let _ = &_permit; table);
        let expanded = quote!(#function).to_string();
        assert!(expanded.contains(&captures.to_string()), "{expanded}");
    }
}
