//! Declares an enum whose variants have names in users' files.

macro_rules! named {
    ($(#[$doc:meta])* $type:ident { $($(#[$meaning:meta])* $variant:ident $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $type { $($(#[$meaning])* $variant,)* }

        impl $type {
            /// All variants, in the order of their declaration.
            pub const ALL: &[$type] = &[$($type::$variant,)*];

            /// Its name in flags and files.
            pub const fn name(self) -> &'static str {
                match self { $($type::$variant => $name,)* }
            }
        }
    };
}

pub(crate) use named;
