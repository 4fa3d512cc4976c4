//! The shape of an item: one line with what a program that uses the item relies on.
//!
//! Names of arguments and the modules of types are left out, since they may change. Braces hold a
//! closed list: one more field, variant or required method breaks literals, matches or `impl`s.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::ToTokens;
use syn::parse::Parser as _;
use syn::{Attribute, Field, FnArg, Receiver, Signature, TraitItem, Visibility};

/// Shape of a function. `owner` replaces `Self` unless it is empty.
pub(crate) fn function(signature: &Signature, owner: &str) -> String {
    let Signature { asyncness, generics, inputs, output, .. } = signature;
    let arguments = inputs.iter().map(|argument| match argument {
        // `mut self` is `self` to the caller.
        FnArg::Receiver(own) => Receiver { mutability: None, ..own.clone() }.to_token_stream(),
        FnArg::Typed(argument) => argument.ty.to_token_stream(),
    });
    let bounds = &generics.where_clause;
    let shape =
        unqualified(&quote::quote!(#asyncness fn #generics(#(#arguments),*) #output #bounds));
    if owner.is_empty() { shape } else { shape.replace("Self", owner) }
}

/// Shape of a constant, a field or a type alias.
pub(crate) fn typed(kind: &str, of: &impl ToTokens) -> String {
    format!("{kind} {}", unqualified(of)).trim_end().to_owned()
}

/// Shape of a struct. It is closed if other crates can write a literal of it.
pub(crate) fn structure(item: &syn::ItemStruct) -> String {
    let has_private = item.fields.iter().any(|field| !is_public(&field.vis));
    if has_private || has_attribute(&item.attrs, "non_exhaustive") {
        return "struct".to_owned();
    }
    closed("struct", item.fields.members().map(|name| text(&name)))
}

/// Shape of an enum. It is closed if other crates can match it without a wildcard.
pub(crate) fn enumeration(item: &syn::ItemEnum) -> String {
    if has_attribute(&item.attrs, "non_exhaustive") {
        return "enum".to_owned();
    }
    closed("enum", item.variants.iter().map(|variant| variant.ident.to_string()))
}

/// Shape of a variant, with its fields.
pub(crate) fn variant(variant: &syn::Variant) -> String {
    let fields = variant.fields.members().zip(&variant.fields);
    closed("variant", fields.map(|(name, field)| typed(&text(&name), &field.ty)))
}

/// Shape of a trait: what an implementation must have.
pub(crate) fn requirements(item: &syn::ItemTrait) -> String {
    let mut required: Vec<String> = item.supertraits.iter().map(unqualified).collect();
    for member in &item.items {
        if let TraitItem::Fn(syn::TraitItemFn {
            sig: Signature { ident, .. }, default: None, ..
        })
        | TraitItem::Type(syn::TraitItemType { ident, .. })
        | TraitItem::Const(syn::TraitItemConst { ident, default: None, .. }) = member
        {
            required.push(ident.to_string());
        }
    }
    closed("trait", required.into_iter())
}

/// Names and shapes of the fields in a section of `settings!`: `name: Type = default, allowed;`.
pub(crate) fn settings(body: TokenStream) -> Vec<(String, String)> {
    let tokens: Vec<TokenTree> = body.into_iter().collect();
    let settings = tokens.split(|token| token.to_string() == ";").filter(|one| !one.is_empty());
    let field = |setting: &[TokenTree]| {
        let field = setting.iter().take_while(|token| token.to_string() != "=").cloned().collect();
        let field = Field::parse_named.parse2(field).expect("a setting begins like a field");
        (text(&field.ident), typed("field", &field.ty))
    };
    settings.map(field).collect()
}

/// The text of `syntax` without the modules in its paths, and with spaces only between words.
pub(crate) fn unqualified(syntax: &impl ToTokens) -> String {
    let tokens: Vec<TokenTree> = syntax.to_token_stream().into_iter().collect();
    let mut rest = &tokens[..];
    let mut shape = String::new();
    while let [token, after @ ..] = rest {
        rest = after;
        let word = token.to_string();
        if let [first, second, after @ ..] = rest
            && word.starts_with(char::is_lowercase)
            && format!("{first}{second}") == "::"
        {
            rest = after;
        } else if let TokenTree::Group(group) = token {
            let inner = unqualified(&group.stream());
            let is_bracket = group.delimiter() == Delimiter::Bracket;
            shape += &if is_bracket { format!("[{inner}]") } else { format!("({inner})") };
        } else {
            if shape.ends_with(char::is_alphanumeric) && word.starts_with(char::is_alphanumeric) {
                shape.push(' ');
            }
            shape += &word;
        }
    }
    shape.trim_end_matches(',').replace(",>", ">")
}

pub(crate) fn text(syntax: &impl ToTokens) -> String {
    syntax.to_token_stream().to_string()
}

pub(crate) fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

pub(crate) fn has_attribute(attributes: &[Attribute], name: &str) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident(name))
}

fn closed(kind: &str, members: impl Iterator<Item = String>) -> String {
    let mut members: Vec<String> = members.collect();
    members.sort();
    format!("{kind} {{{}}}", members.join(","))
}
