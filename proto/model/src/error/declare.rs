//! The macros that declare a detail: its key, its constructor and its accessor.

/// Declares details whose value is a text.
macro_rules! texts {
    ($($(#[$doc:meta])+ $key:literal: $constructor:ident, $accessor:ident;)+) => {
        impl Fault {$(
            $(#[$doc])+
            #[must_use]
            pub fn $constructor(self, value: impl std::fmt::Display) -> Fault {
                self.with($key, value)
            }

            $(#[$doc])+
            pub fn $accessor(&self) -> Option<&str> {
                self.detail($key)
            }
        )+}
    };
}

/// Declares facts that hold if a detail has a fixed value.
macro_rules! marks {
    ($($(#[$doc:meta])+ $key:literal = $value:literal: $constructor:ident, $accessor:ident;)+) => {
        impl Fault {$(
            $(#[$doc])+
            #[must_use]
            pub fn $constructor(self) -> Fault {
                self.with($key, $value)
            }

            $(#[$doc])+
            pub fn $accessor(&self) -> bool {
                self.detail($key) == Some($value)
            }
        )+}
    };
}
