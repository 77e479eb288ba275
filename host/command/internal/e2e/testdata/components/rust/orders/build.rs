// A handler with the SDK stays a core module.
fn main() {
    println!("cargo:rustc-link-arg=--skip-wit-component");
}
