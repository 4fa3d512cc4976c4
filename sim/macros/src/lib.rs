//! The attribute `#[starling_harness::test]`. Use it through that crate.

use proc_macro::TokenStream;
use quote::quote;
use syn::{Expr, ItemFn, parse_macro_input, parse_quote};

/// Turns `fn name(sim: &mut Sim)` into a test that sweeps the seeds from 1 on: 200, or as many as
/// `seeds = N` says.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut seeds: Expr = parse_quote!(200);
    let parser = syn::meta::parser(|argument| {
        if !argument.path.is_ident("seeds") {
            return Err(argument.error("the only argument is `seeds = NUMBER`"));
        }
        seeds = argument.value()?.parse()?;
        Ok(())
    });
    parse_macro_input!(arguments with parser);
    let mut describe = parse_macro_input!(item as ItemFn);
    if describe.sig.inputs.len() != 1 || describe.sig.asyncness.is_some() {
        let message = "a simulation has the form `fn name(sim: &mut Sim)`";
        return syn::Error::new_spanned(&describe.sig, message).to_compile_error().into();
    }
    let (attributes, name) = (std::mem::take(&mut describe.attrs), describe.sig.ident.clone());
    let test = quote! {
        #[::core::prelude::v1::test]
        #(#attributes)*
        fn #name() {
            #describe
            ::starling_harness::testing::Test {
                path: ::core::concat!(::core::module_path!(), "::", ::core::stringify!(#name)),
                manifest_folder: ::core::env!("CARGO_MANIFEST_DIR"),
                seeds: #seeds,
            }
            .run_any(#name);
        }
    };
    test.into()
}
