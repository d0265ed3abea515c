//! A macro for enums whose variants have stable names, so that each variant is listed only once.

/// Defines an enum with a constant `ALL` and the functions `name` and `from_name`. Each variant is written as
/// `Variant => "name"`, or as `Variant = code => "name"`.
macro_rules! named_enum {
    (
        $(#[$attribute:meta])*
        $visibility:vis enum $type:ident {
            $($(#[$variant_attribute:meta])* $variant:ident $(= $code:literal)? => $name:literal,)*
        }
    ) => {
        $(#[$attribute])*
        $visibility enum $type {
            $($(#[$variant_attribute])* $variant $(= $code)?,)*
        }

        impl $type {
            /// All variants, in the order of their declaration.
            $visibility const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];

            /// Parses a variant's name.
            #[allow(dead_code, reason = "not every enum is parsed")]
            $visibility fn from_name(name: &str) -> Option<Self> {
                Self::ALL.into_iter().find(|variant| variant.name() == name)
            }

            /// Returns the variant's stable name.
            $visibility fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

pub(super) use named_enum;
