//! Defines enums that the status stores as strings.

/// Defines an enum with `name`, `from_name` and `Display`. A variant is named after its identifier, unless a
/// string follows it. The variant after a semicolon wraps another such enum and uses its names.
macro_rules! named_enum {
    (@name $variant:ident) => { stringify!($variant) };
    (@name $variant:ident $name:literal) => { $name };
    (
        $(#[$meta:meta])*
        pub enum $type:ident {
            $($(#[$doc:meta])* $variant:ident $(= $name:literal)?,)+
            $(; $(#[$wrapper_doc:meta])* $wrapper:ident($inner:ty),)?
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum $type {
            $($(#[$doc])* $variant,)+
            $($(#[$wrapper_doc])* $wrapper($inner),)?
        }

        impl $type {
            /// Returns the name that the status shows.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => named_enum!(@name $variant $($name)?),)+
                    $(Self::$wrapper(inner) => inner.name(),)?
                }
            }

            /// Returns the value with this name, or `None` if this release does not know the name.
            pub fn from_name(name: &str) -> Option<Self> {
                [$(Self::$variant),+]
                    .into_iter()
                    .find(|value| value.name() == name)
                    $(.or_else(|| <$inner>::from_name(name).map(Self::$wrapper)))?
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.name())
            }
        }
    };
}

pub(crate) use named_enum;
