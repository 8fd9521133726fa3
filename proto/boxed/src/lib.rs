//! The attribute `#[clicktally_proto::boxed]`.
//!
//! The crates `async-recursion` and `async-trait` box a future too, but give each reference a lifetime with a bound.
//! The compiler shares no proof of `Send` between functions that have such bounds, and so checks the same large types
//! again for each function. One lifetime for all references needs no bound.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{FnArg, GenericParam, ItemFn, Lifetime, Pat, ReceiverKind, ReturnType, parse_macro_input, parse_quote};

/// Makes an `async fn` return a boxed future that is `Send`, so that its body is compiled once, in its own crate.
/// Otherwise each crate that awaits it compiles it again, at that crate's level of optimisation.
#[proc_macro_attribute]
pub fn boxed(_: TokenStream, function: TokenStream) -> TokenStream {
    let mut function = parse_macro_input!(function as ItemFn);
    let signature = &mut function.sig;
    signature.asyncness = None;

    // The future owns every argument, also one that the body does not use, as that of an `async fn` does.
    let mut moves = Vec::new();
    for (place, argument) in signature.inputs.iter_mut().enumerate() {
        OneLifetime.visit_fn_arg_mut(argument);
        match argument {
            FnArg::Receiver(receiver) => {
                let this = receiver.self_token;
                moves.push(quote!(let _ = &#this;));
                if !matches!(receiver.kind, ReceiverKind::Reference(..)) {
                    signature.generics.make_where_clause().predicates.push(parse_quote!(Self: 'call));
                }
            }
            FnArg::Typed(typed) => {
                let name = match &*typed.pat {
                    Pat::Ident(plain) => plain.ident.clone(),
                    _ => format_ident!("argument_{place}"),
                };
                let pattern = std::mem::replace(&mut *typed.pat, parse_quote!(#name));
                moves.push(quote!(let _ = &#name; let #pattern = #name;));
            }
        }
    }

    for parameter in signature.generics.params.clone() {
        let outlives = match parameter {
            GenericParam::Lifetime(syn::LifetimeParam { lifetime, .. }) => parse_quote!(#lifetime: 'call),
            GenericParam::Type(syn::TypeParam { ident, .. }) => parse_quote!(#ident: 'call),
            GenericParam::Const(_) => continue,
        };
        signature.generics.make_where_clause().predicates.push(outlives);
    }
    signature.generics.params.insert(0, parse_quote!('call));

    let mut output = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, output) => (**output).clone(),
    };
    OneLifetime.visit_type_mut(&mut output);
    signature.output = parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'call>>);
    let body = &function.block.stmts;
    *function.block = parse_quote!({ Box::pin(async move { #(#moves)* #(#body)* }) });
    quote!(#function).into()
}

/// Gives each outermost elided lifetime the name `'call`. What a reference points to outlives it anyway.
struct OneLifetime;

impl VisitMut for OneLifetime {
    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        if let ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            lifetime.get_or_insert(parse_quote!('call));
        } else {
            visit_mut::visit_receiver_mut(self, receiver);
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut syn::TypeReference) {
        reference.lifetime.get_or_insert(parse_quote!('call));
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('call);
        }
    }

    fn visit_type_impl_trait_mut(&mut self, bounds: &mut syn::TypeImplTrait) {
        bounds.bounds.push(parse_quote!('call));
    }

    /// The references in `Fn(&T)` are those of later calls.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut syn::ParenthesizedGenericArguments) {}
}
