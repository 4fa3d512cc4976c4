//! The enums that `fault_kinds!` declares from the table of faults.

use std::path::Path;

use proc_macro2::{TokenStream, TokenTree};
use quote::quote;
use syn::{Fields, ItemEnum, ItemMacro, Variant};

use super::shape::has_attribute;

/// The rows of the table. They have the syntax of variants with discriminants.
pub(crate) struct Table {
    released: Vec<Variant>,
    later: Vec<Variant>,
}

impl Table {
    /// Reads the table of the source tree at `root`. An earlier release has none.
    pub(crate) fn read(root: &Path) -> Self {
        let source = std::fs::read_to_string(root.join("sim/harness/src/plan/kinds.rs"));
        let tokens: TokenStream = source.unwrap_or_default().parse().expect("the table is Rust");
        Self { released: rows(tokens.clone(), "Released"), later: rows(tokens, "Later") }
    }

    /// The enum of `fault_kinds! { declare! { pub enum … } }`. With `;` it has no fields.
    pub(crate) fn expand(&self, call: ItemMacro) -> ItemEnum {
        let inner: syn::Macro = syn::parse2(call.mac.tokens).expect("it names a macro");
        let mut tokens: Vec<TokenTree> = inner.tokens.into_iter().collect();
        let is_bare = tokens.pop_if(|last| last.to_string() == ";").is_some();
        let body = is_bare.then(|| quote!({}));
        let mut item: ItemEnum = syn::parse2(quote!(#(#tokens)* #body)).expect("it has an enum");
        item.variants.extend(self.released.clone());
        if has_attribute(&item.attrs, "non_exhaustive") {
            item.variants.extend(self.later.clone());
        }
        if is_bare {
            item.variants.iter_mut().for_each(|variant| variant.fields = Fields::Unit);
        }
        item
    }
}

/// True for a call of `fault_kinds!`.
pub(crate) fn is_call(item: &ItemMacro) -> bool {
    item.mac.path.segments.last().is_some_and(|last| last.ident == "fault_kinds")
}

/// The variants of `enum PART { … }`, at any depth in `tokens`.
fn rows(tokens: TokenStream, part: &str) -> Vec<Variant> {
    let (mut found, mut is_next) = (Vec::new(), false);
    for token in tokens {
        if let TokenTree::Group(body) = &token {
            if is_next {
                let item: ItemEnum = syn::parse2(quote!(enum Part #body)).expect("it has rows");
                found.extend(item.variants);
            } else {
                found.extend(rows(body.stream(), part));
            }
        }
        is_next = matches!(token, TokenTree::Ident(name) if name == part);
    }
    found
}
