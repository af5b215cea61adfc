//! Reads the fields of an OMS API request, as loosely typed as in OMS's samples, and builds the response data.

use oms_core::codes;
use oms_proto::status_of;
use serde_json::Value;
use tonic::Status;

use super::json::JsonValue;

const MAX_PAGE_SIZE: u64 = 150;
static ABSENT: JsonValue<'static> = JsonValue::Null;

pub(super) fn invalid(message: impl Into<String>) -> Status {
    status_of(codes::api::INVALID_ARGUMENT, message)
}

/// A JSON value of a request; null stands for an absent value.
#[derive(Clone, Copy)]
pub(super) struct RequestFields<'v>(pub(super) &'v JsonValue<'v>);

impl<'v> RequestFields<'v> {
    /// Keys are found whatever their case, and with blanks around them.
    pub(super) fn get(self, key: &str) -> Self {
        // The last of repeated keys wins.
        let found = self
            .entries()
            .rfind(|(name, _)| name.trim().eq_ignore_ascii_case(key));
        found.map_or(Self(&ABSENT), |(_, value)| value)
    }

    /// The fields of an object that are not null.
    pub(super) fn entries(self) -> impl DoubleEndedIterator<Item = (&'v str, RequestFields<'v>)> {
        let fields: &'v [_] = match self.0 {
            JsonValue::Object(fields) => fields,
            _ => &[],
        };
        fields.iter().map(|(name, value)| (&**name, RequestFields(value)))
    }

    pub(super) fn is_object(self) -> bool {
        matches!(self.0, JsonValue::Object(_))
    }

    /// Whether the field holds no value at any depth.
    pub(super) fn is_empty(self) -> bool {
        match self.0 {
            JsonValue::Null => true,
            JsonValue::Text(text) => text.is_empty(),
            JsonValue::List(items) => items.is_empty(),
            // An empty text in a field is a value: it resets an option.
            JsonValue::Object(_) => self
                .entries()
                .all(|(_, value)| value.is_object() && value.is_empty()),
        }
    }

    /// A list or an object becomes a placeholder, so that it is not taken for absent.
    pub(super) fn as_text(self) -> String {
        match self.0 {
            JsonValue::Null => String::new(),
            JsonValue::Text(text) => text.to_string(),
            JsonValue::List(_) => "[...]".to_owned(),
            JsonValue::Object(_) => "{...}".to_owned(),
        }
    }

    pub(super) fn text(self, key: &str) -> String {
        self.get(key).as_text()
    }

    pub(super) fn required(self, key: &str) -> Result<String, Status> {
        Some(self.text(key))
            .filter(|text| !text.is_empty())
            .ok_or_else(|| invalid(format!("{key} is missing")))
    }

    /// 0 if it is absent.
    pub(super) fn number(self, key: &str) -> Result<u64, Status> {
        match self.text(key).trim() {
            "" => Ok(0),
            text => text
                .parse()
                .map_err(|_| invalid(format!("{key} is not a whole number"))),
        }
    }

    /// False if it is absent.
    pub(super) fn flag(self, key: &str) -> Result<bool, Status> {
        match self.text(key).to_lowercase().as_str() {
            "" | "false" => Ok(false),
            "true" => Ok(true),
            _ => Err(invalid(format!("{key} is neither true nor false"))),
        }
    }

    /// The items of a list; anything else is a list of one.
    pub(super) fn list(self, key: &str) -> Vec<Self> {
        match self.get(key).0 {
            JsonValue::Null => Vec::new(),
            JsonValue::List(items) => items.iter().map(Self).collect(),
            one => vec![Self(one)],
        }
    }

    /// A list of texts, or one text with commas.
    pub(super) fn texts(self, key: &str) -> Vec<String> {
        match self.get(key).0 {
            JsonValue::Text(text) => text
                .split(',')
                .map(|item| item.trim().to_owned())
                .filter(|item| !item.is_empty())
                .collect(),
            _ => self.list(key).into_iter().map(Self::as_text).collect(),
        }
    }

    /// Whether a list of choices is empty, or has this one.
    pub(super) fn allows(self, key: &str, value: &str) -> bool {
        let choices = self.texts(key);
        choices.is_empty() || choices.iter().any(|choice| choice == value)
    }

    /// The number and the size of the page that is asked for.
    pub(super) fn page(self) -> Result<(u64, u64), Status> {
        let size = Some(self.number("pageSize")?)
            .filter(|size| *size > 0)
            .unwrap_or(10);
        Ok((self.number("pageNumber")?.max(1), size.min(MAX_PAGE_SIZE)))
    }

    /// Sorts by `sortField` and `order`; `times` gives when an item was created and changed.
    pub(super) fn sort<T>(self, items: &mut [T], times: impl Fn(&T) -> (i64, i64)) {
        let by_change = self.text("sortField") == "gmtModified";
        items.sort_by_key(|item| if by_change { times(item).1 } else { times(item).0 });
        if !self.text("order").to_lowercase().starts_with("asc") {
            items.reverse();
        }
    }
}

/// The response data of an OMS API action.
pub(super) struct ActionReply {
    pub(super) data: Value,
    /// For a list: number and size of the page, and the items on all pages.
    pub(super) page: Option<(u64, u64, u64)>,
}

impl From<Value> for ActionReply {
    fn from(data: Value) -> Self {
        Self { data, page: None }
    }
}

impl ActionReply {
    /// The page of a list that a request asks for.
    pub(super) fn page<T>(
        request: RequestFields<'_>,
        items: &[T],
        view: impl FnMut(&T) -> Value,
    ) -> Result<Self, Status> {
        let (number, size) = request.page()?;
        let skipped = usize::try_from((number - 1).saturating_mul(size)).unwrap_or(usize::MAX);
        Ok(Self {
            data: items.iter().skip(skipped).take(size as usize).map(view).collect(),
            page: Some((number, size, items.len() as u64)),
        })
    }
}
