#[path = "../../../../../../../../abi/guest/rust/guesthand.rs"]
mod guesthand;

use std::sync::LazyLock;

static TEMPLATES: LazyLock<handlebars::Handlebars> = LazyLock::new(|| {
    let mut templates = handlebars::Handlebars::new();
    templates.register_template_string("mail", "Hello, {{this}}").unwrap();
    templates
});

#[no_mangle]
pub extern "C" fn _initialize() {
    guesthand::start(|| -> guesthand::Result {
        LazyLock::force(&TEMPLATES);
        Ok(())
    })
}

#[no_mangle]
pub extern "C" fn handle() -> i64 {
    guesthand::run(|m| -> guesthand::Result {
        let name = String::from_utf8(m.payload())?;
        m.write(TEMPLATES.render("mail", &name)?.as_bytes())?;
        Ok(())
    })
}
