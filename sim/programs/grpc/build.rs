//! Generates the client and the server of the service, without protoc.

use tonic_build::manual::{Builder, Method, Service};

fn main() {
    let method =
        Method::builder().name("place").route_name("Place").input_type("u64").output_type("u64");
    let method = method.codec_path("tonic_prost::ProstCodec").build();
    Builder::new().compile(&[Service::builder()
        .name("Orders")
        .package("shop")
        .method(method)
        .build()]);
}
