//! The placeholder for an unchanged TOAST value that could not be read again.

use md5::{Digest as _, Md5};
use oms_core::PostgresType;

use super::scalar::ScalarForm;
use crate::{
    binary,
    connect::ValueWriter,
    debezium3::{BinaryMode, DecimalMode, times::TimeUnit},
    json,
    postgres_text::from_hex,
};

/// One column's spelling of `unavailable.value.placeholder`.
#[derive(Debug)]
pub(crate) struct ToastPlaceholder {
    form: ScalarForm,
    /// The server's text of the value, or of the array's elements.
    texts: Vec<String>,
    /// For an array: whether its elements are optional.
    elements: Option<bool>,
}

impl ToastPlaceholder {
    /// `None` if the type has no placeholder. `setting` is text, or `hex:` and the digits of bytes.
    pub(super) fn new(
        ty: &PostgresType,
        form: ScalarForm,
        elements: Option<bool>,
        setting: &str,
    ) -> Option<Self> {
        let bytes = setting.strip_prefix("hex:").and_then(from_hex);
        let bytes = bytes.unwrap_or_else(|| setting.as_bytes().to_vec());
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let (form, texts) = match form {
            ScalarForm::Text if ty.is_array && ty.name == "uuid" => (form, vec![name_uuid(&bytes)?]),
            ScalarForm::Binary(BinaryMode::Bytes) => (form, vec![format!("\\x{}", hex(&bytes))]),
            ScalarForm::Hstore => {
                let mut quoted = Vec::new();
                json::string(&text, &mut quoted);
                let quoted = String::from_utf8_lossy(&quoted);
                (ScalarForm::Text, vec![format!("{{{quoted}:{quoted}}}")])
            }
            ScalarForm::Text
            | ScalarForm::Padded(_)
            | ScalarForm::Binary(_)
            | ScalarForm::Decimal {
                mode: DecimalMode::String,
                ..
            } => (ScalarForm::Text, vec![text]),
            ScalarForm::Date(TimeUnit::Iso) => return None,
            ScalarForm::Integer | ScalarForm::Date(_) if ty.is_array => {
                let numbers = bytes.iter().map(|byte| byte.cast_signed().to_string());
                (ScalarForm::Integer, numbers.collect())
            }
            _ => return None,
        };
        Some(Self {
            form,
            texts,
            elements,
        })
    }

    pub(crate) fn write(&self, writer: &mut ValueWriter<'_>) -> Option<()> {
        let Some(optional) = self.elements else {
            return self.form.write_text(self.texts.first()?, writer);
        };
        writer.array(&self.texts, |text, writer| {
            if optional {
                writer.some();
            }
            self.form.write_text(text, writer)
        })
    }
}

fn hex(bytes: &[u8]) -> String {
    let mut digits = Vec::new();
    binary::hex(bytes, &mut digits);
    String::from_utf8_lossy(&digits).to_ascii_lowercase()
}

/// The UUID of version 3 that Java derives from bytes.
fn name_uuid(name: &[u8]) -> Option<String> {
    let digest: [u8; 16] = Md5::digest(name).into();
    let version_and_variant: u128 = (0xf << 76) | (0x3 << 62);
    let uuid = (u128::from_be_bytes(digest) & !version_and_variant) | (0x3_u128 << 76) | (0x2_u128 << 62);
    let digits = format!("{uuid:032x}");
    let groups = [0usize..8, 8..12, 12..16, 16..20, 20..32].map(|group| digits.get(group));
    Some(groups.into_iter().collect::<Option<Vec<_>>>()?.join("-"))
}
