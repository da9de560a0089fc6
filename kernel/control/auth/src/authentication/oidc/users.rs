//! Makes a user of the claims of a verified ID token.
use crate::{
    authentication::jwt::TokenError,
    pki::{AUTHENTICATED, Identity},
};
use sampan_expressions::{Bindings, Budget, Expression};
use serde_json::{Value, json};

/// Names with this prefix belong to the cluster, and no provider can give them.
const RESERVED: &str = "system:";

/// The source of one attribute of a user.
#[derive(Debug, Default)]
pub enum Mapping {
    #[default]
    None,
    Claim {
        name: String,
        prefix: String,
    },
    /// An expression about `claims`.
    Expression(Box<Expression>),
}

/// A condition, and the reason that a token is given if it fails.
#[derive(Debug)]
pub struct Rule(pub Expression, pub String);

#[derive(Debug, Default)]
pub struct UserMapping {
    /// Claims that tokens must have, with their values.
    pub required_claims: Vec<(String, String)>,
    pub claim_rules: Vec<Rule>,
    pub username: Mapping,
    pub groups: Mapping,
    pub uid: Mapping,
    pub extra: Vec<(String, Mapping)>,
    pub user_rules: Vec<Rule>,
}

impl Mapping {
    /// Returns the value of an attribute, and the prefix of its texts.
    fn value(&self, attribute: &str, claims: &Value) -> Result<(Value, &str), TokenError> {
        match self {
            Mapping::None => Ok((Value::Null, "")),
            Mapping::Claim { name, prefix } => Ok((claims[name].clone(), prefix.as_str())),
            Mapping::Expression(expression) => {
                let value = expression.evaluate(&Bindings::default().json("claims", claims), &mut Budget::default());
                let failed = |error| TokenError::Rule(format!("the expression for {attribute} failed: {error}"));
                Ok((value.map_err(failed)?, ""))
            }
        }
    }

    fn text(&self, attribute: &str, claims: &Value) -> Result<String, TokenError> {
        match self.value(attribute, claims)? {
            (Value::String(text), prefix) if !text.is_empty() => Ok(format!("{prefix}{text}")),
            _ => Err(self.refusal(attribute)),
        }
    }

    /// Returns an attribute that may be missing, a text, or a list of texts.
    fn texts(&self, attribute: &str, claims: &Value) -> Result<Vec<String>, TokenError> {
        let (value, prefix) = self.value(attribute, claims)?;
        let entries = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice);
        // Leaving such an entry out would let the user pass a rule that excludes a group.
        if entries.iter().any(|entry| !entry.is_string() && !entry.is_null()) {
            return Err(self.refusal(attribute));
        }

        let texts = entries.iter().filter_map(Value::as_str).filter(|text| !text.is_empty());
        Ok(texts.map(|text| format!("{prefix}{text}")).collect())
    }

    fn refusal(&self, attribute: &str) -> TokenError {
        match self {
            Mapping::Claim { name, .. } => TokenError::Claim(name.clone()),
            _ => TokenError::Rule(format!("its {attribute} is empty, reserved, or no text")),
        }
    }
}

fn check(rules: &[Rule], variable: &str, value: &Value) -> Result<(), TokenError> {
    let bindings = Bindings::default().json(variable, value);
    let mut budget = Budget::default();
    for Rule(condition, message) in rules {
        match condition.is_true(&bindings, &mut budget) {
            Ok(true) => {}
            Ok(false) => return Err(TokenError::Rule(message.clone())),
            Err(error) => return Err(TokenError::Rule(format!("{message}: {error}"))),
        }
    }
    Ok(())
}

impl UserMapping {
    pub(crate) fn user(&self, claims: &Value) -> Result<Identity, TokenError> {
        if let Some((claim, _)) = self
            .required_claims
            .iter()
            .find(|(claim, value)| claims[claim] != *value)
        {
            return Err(TokenError::Claim(claim.clone()));
        }
        let is_email = matches!(&self.username, Mapping::Claim { name, .. } if name == "email");
        if is_email && claims.get("email_verified").is_some_and(|verified| *verified != true) {
            return Err(TokenError::Claim("email_verified".to_owned()));
        }
        check(&self.claim_rules, "claims", claims)?;

        let mut who = Identity::new(
            self.username.text("username", claims)?,
            self.groups.texts("groups", claims)?,
        );
        if !matches!(self.uid, Mapping::None) {
            who.uid = self.uid.text("uid", claims)?;
        }
        for (key, mapping) in &self.extra {
            who.extra.insert(key.clone(), mapping.texts(key, claims)?);
        }
        who.extra.retain(|_, values| !values.is_empty());

        if !self.user_rules.is_empty() {
            let user = json!({"username": who.user, "uid": who.uid, "groups": who.groups, "extra": who.extra});
            check(&self.user_rules, "user", &user)?;
        }

        if who.user.starts_with(RESERVED) {
            return Err(self.username.refusal("username"));
        }
        who.groups.retain(|group| !group.starts_with(RESERVED));
        who.groups.push(AUTHENTICATED.to_owned());
        Ok(who)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_that_are_no_texts_refuse_the_token() {
        let mapping = Mapping::Claim {
            name: "groups".to_owned(),
            prefix: String::new(),
        };
        let groups = |value: Value| mapping.texts("groups", &json!({ "groups": value })).ok();

        assert_eq!(groups(json!(["a", "b"])).unwrap(), ["a", "b"]);
        assert_eq!(groups(json!("a")).unwrap(), ["a"]);
        assert_eq!(groups(Value::Null), Some(Vec::new()));
        for wrong in [json!(7), json!(["a", 7]), json!([{"name": "banned"}])] {
            assert_eq!(groups(wrong), None);
        }
    }
}
