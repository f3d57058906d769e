//! Generates the enums of refusals from tables. A row is:
//!
//! ```text
//! Name = NUMBER { NUMBER field: Type, .. } => CLASS, [at PLACE, | of PLACE,] (PROBLEM) [, remedy (REMEDY)];
//! ```
//!
//! The numbers are the stored format. `CLASS` is a `Code` or a `Reason`. `at` begins the message with `place: `, and `of` makes
//! the place the subject of the problem. `PROBLEM` and `REMEDY` are arguments of `format!`. All may use the fields.

/// Defines an enum from its rows. Each `nested` enum becomes one further variant.
macro_rules! refusals {
    (
        $(#[$doc:meta])* enum $enum:ident;
        $(nested $variant:ident($nested:ty) = $nested_number:literal;)*
        rows {$(
            $(#[$row_doc:meta])*
            $name:ident = $number:literal $({ $($(#[$field_doc:meta])* $index:literal $field:ident: $type:ty),+ $(,)? })?
                => $class:expr, $(at $label:expr,)? $(of $subject:expr,)? ($($problem:tt)+) $(, remedy ($($remedy:tt)+))?;
        )+}
    ) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, minicbor::Encode, minicbor::Decode)]
        pub enum $enum {
            $($(#[$row_doc])* #[n($number)] $name $({ $($(#[$field_doc])* #[n($index)] $field: $type),+ })?,)+
            $(#[n($nested_number)] $variant(#[n(0)] $nested),)*
        }

        impl $enum {
            /// Returns the code and the reason that the caller receives.
            #[allow(unused_variables, reason = "few classes depend on a field")]
            pub fn class(&self) -> types::ErrorClass {
                match self {
                    $(Self::$name $({ $($field),+ })? => $class.into(),)+
                    $(Self::$variant(error) => error.class(),)*
                }
            }

            /// Returns the class together with the parts of the message.
            #[allow(unused_variables, reason = "some fields are not for people")]
            pub fn rejection(&self) -> types::Rejection {
                match self {
                    $(Self::$name $({ $($field),+ })? => {
                        types::Rejection::new(self.class(), format_args!($($problem)+))
                            $(.at($label))?
                            $(.of($subject))?
                            $(.remedy(format_args!($($remedy)+)))?
                    })+
                    $(Self::$variant(error) => error.rejection(),)*
                }
            }
        }

        impl std::fmt::Display for $enum {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(&self.rejection(), f)
            }
        }

        impl std::error::Error for $enum {}

        $(impl From<$nested> for $enum {
            fn from(error: $nested) -> Self {
                Self::$variant(error)
            }
        })*
    };
}

/// Names rows, so that `merge_subjects` can put them into one enum with the rows of other files.
macro_rules! subject {
    // A macro that defines a macro cannot write the `$` of its repetitions, and takes it as an argument.
    (($d:tt) $name:ident $($rows:tt)+) => {
        macro_rules! $name {
            ($d subjects:tt $d head:tt $d($d earlier:tt)*) => {
                merge_subjects!($d subjects $d head $d($d earlier)* $($rows)+);
            };
        }
    };
    ($name:ident: $($rows:tt)+) => {
        subject!(($) $name $($rows)+);
    };
}

/// Passes a head and the rows of the listed subjects to [`refusals`]. Names in the rows are resolved where this is called.
macro_rules! merge_subjects {
    ([$next:ident $($subjects:ident)*] $head:tt $($rows:tt)*) => {
        $next!([$($subjects)*] $head $($rows)*);
    };
    ([] { $($head:tt)+ } $($rows:tt)+) => {
        refusals!($($head)+ rows { $($rows)+ });
    };
}
