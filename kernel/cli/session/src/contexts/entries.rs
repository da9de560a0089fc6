//! Adds and removes a context with its cluster and user, and leaves the entries of others alone.
use super::{Access, Context, Contexts, decode};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use sampan_output::terminal;
use sampan_tls::{Certificate, share_authority};

impl Contexts {
    /// Writes the context of a server's administrator, makes it the current one, and returns its name. If the name belongs to
    /// another cluster or user, one of the two contexts gets a number, and a warning says which.
    pub fn add(&mut self, access: &Access) -> String {
        let wanted = &access.context;
        let named = |name: &str| Access {
            context: name.to_owned(),
            ..access.clone()
        };
        let existing = self.names_of(wanted, &access.ca_pem);
        let numbered = (2..u32::MAX).map(|number| format!("{wanted}-{number}"));
        let mut names = existing.iter().chain([wanted]).cloned().chain(numbered);
        let name = names.find(|name| self.conflict(&named(name), &admin(name)).is_none());
        let mut name = name.unwrap_or_default();
        // A context whose only address is now this server's cannot work, and scripts expect the new cluster under the name.
        let is_succeeded = |old: Access| old.server == access.server && !share_authority(&old.ca_pem, &access.ca_pem);
        if name != *wanted && self.access(Some(wanted)).is_ok_and(is_succeeded) {
            terminal::warn(&format!(
                "the context \"{wanted}\" was that of another cluster at {}: it is kept as \"{name}\"",
                access.server
            ));
            self.swap_names(wanted, &name);
            name.clone_from(wanted);
        } else if name != *wanted && !existing.contains(&name) {
            terminal::warn(&format!(
                "the name \"{wanted}\" belongs to another cluster or user, whose entries stay: the new context is \"{name}\""
            ));
        }
        self.put(&named(&name));
        name
    }

    /// Returns the contexts that [`Contexts::add`] has written for the cluster with this name and authority.
    pub fn names_of(&self, cluster: &str, ca_pem: &str) -> Vec<String> {
        let is_named = |name: &str| {
            let parts = name.rsplit_once('-');
            name == cluster || parts.is_some_and(|(stem, number)| stem == cluster && number.parse::<u32>().is_ok())
        };
        let trusts = |name: &str| {
            self.access(Some(name))
                .is_ok_and(|found| share_authority(&found.ca_pem, ca_pem))
        };
        let names = self.contexts.iter().map(|known| known.name.clone());
        names.filter(|name| is_named(name) && trusts(name)).collect()
    }

    /// Names the entry of somebody else that [`Contexts::put_as`] would change, as in `user named "lab-user"`.
    pub fn conflict(&self, access: &Access, user: &str) -> Option<String> {
        let name = &access.context;
        let pem = |data: &str| decode(data).unwrap_or_default();

        let cluster = self.clusters.iter().find(|known| known.name == *name);
        if cluster
            .is_some_and(|known| !share_authority(&pem(&known.cluster.certificate_authority_data), &access.ca_pem))
        {
            return Some(format!("cluster named \"{name}\""));
        }

        let context = self.contexts.iter().find(|known| known.name == *name);
        if context.is_some_and(|known| known.context.cluster != *name || known.context.user != user) {
            return Some(format!("context named \"{name}\""));
        }

        let known_user = self.users.iter().find(|known| known.name == user);
        // Such a context would send our credentials to its cluster, or its own to ours.
        let would_complete = |other: &Context| match (other.cluster == *name, other.user == user) {
            (true, false) => cluster.is_none(),
            (false, true) => known_user.is_none(),
            _ => false,
        };
        if let Some(other) = self.contexts.iter().find(|known| would_complete(&known.context)) {
            return Some(format!(
                "context, \"{}\", that refers to \"{name}\" or \"{user}\"",
                other.name
            ));
        }

        let stored = pem(&known_user?.user.client_certificate_data);
        let subject = |pem: &str| Certificate::of_pem(pem).ok().map(|certificate| certificate.user);
        let is_renewed =
            cluster.is_some() && subject(&stored).is_some_and(|old| Some(old) == subject(&access.cert_pem));
        (stored != access.cert_pem && !is_renewed).then(|| format!("user named \"{user}\""))
    }

    /// As [`Contexts::put_as`], with the user `NAME-admin`.
    pub fn put(&mut self, access: &Access) {
        self.put_as(access, &admin(&access.context));
    }

    /// Sets the address and the credentials of a context, and makes it the current one. Other fields of its entries stay.
    pub fn put_as(&mut self, access: &Access, user_name: &str) {
        let name = &access.context;
        let cluster = &mut entry(&mut self.clusters, name, |known| &mut known.name).cluster;
        cluster.server.clone_from(&access.server);
        cluster.certificate_authority_data = STANDARD.encode(&access.ca_pem);
        cluster.tls_server_name.clone_from(&access.tls_server_name);
        let user = &mut entry(&mut self.users, user_name, |known| &mut known.name).user;
        user.client_certificate_data = STANDARD.encode(&access.cert_pem);
        user.client_key_data = STANDARD.encode(&access.key_pem);
        let context = self.context_mut(name);
        (context.cluster, context.user) = (name.clone(), user_name.to_owned());
        self.current_context.clone_from(name);
    }

    /// Sets the authorities that a context's cluster trusts, if the context exists.
    pub fn replace_authorities(&mut self, name: &str, ca_pem: &str) {
        let context = self.contexts.iter().find(|known| known.name == name);
        let cluster = context.map(|known| &known.context.cluster);
        if let Some(known) = self.clusters.iter_mut().find(|known| Some(&known.name) == cluster) {
            known.cluster.certificate_authority_data = STANDARD.encode(ca_pem);
        }
    }

    /// Returns the context of this name, which is added if it is missing.
    pub fn context_mut(&mut self, name: &str) -> &mut Context {
        &mut entry(&mut self.contexts, name, |known| &mut known.name).context
    }

    /// Removes a context, and returns whether it existed. Its cluster and user go too if they are as [`Contexts::put`] writes
    /// them, and no other context uses them.
    pub fn remove(&mut self, name: &str) -> bool {
        let Some(index) = self.contexts.iter().position(|known| known.name == name) else {
            return false;
        };
        let Context { cluster, user, .. } = self.contexts.remove(index).context;
        if cluster != name || user != admin(name) {
            return true;
        }
        if self.contexts.iter().all(|known| known.context.cluster != cluster) {
            self.clusters
                .retain(|known| known.name != cluster || !known.cluster.other.is_empty());
        }
        if self.contexts.iter().all(|known| known.context.user != user) {
            self.users
                .retain(|known| known.name != user || !known.user.other.is_empty());
        }
        true
    }

    /// Removes a cluster with all its contexts, if `is_meant` accepts its URL and its authority. The user goes too, unless
    /// another context has it.
    pub fn remove_cluster(&mut self, name: &str, user: &str, is_meant: impl Fn(&str, &str) -> bool) {
        let Some(index) = self.clusters.iter().position(|known| {
            let ca_pem = decode(&known.cluster.certificate_authority_data).unwrap_or_default();
            known.name == name && is_meant(&known.cluster.server, &ca_pem)
        }) else {
            return;
        };
        self.clusters.remove(index);
        self.contexts.retain(|known| known.context.cluster != name);
        if self.contexts.iter().all(|known| known.context.user != user) {
            self.users.retain(|known| known.name != user);
        }
    }

    /// Exchanges the names of two contexts, of their clusters and of their users, also where other contexts refer to them.
    fn swap_names(&mut self, one: &str, other: &str) {
        let swap = |name: &mut String, pair: &[String; 2]| {
            if let Some(index) = pair.iter().position(|known| known == name) {
                name.clone_from(&pair[1 - index]);
            }
        };
        let names = [one, other].map(str::to_owned);
        let users = [one, other].map(admin);
        self.clusters.iter_mut().for_each(|known| swap(&mut known.name, &names));
        self.users.iter_mut().for_each(|known| swap(&mut known.name, &users));
        for known in &mut self.contexts {
            swap(&mut known.name, &names);
            swap(&mut known.context.cluster, &names);
            swap(&mut known.context.user, &users);
        }
    }
}

fn admin(context: &str) -> String {
    format!("{context}-admin")
}

/// Returns the entry of this name, which is added if it is missing.
fn entry<'a, T: Default>(list: &'a mut Vec<T>, name: &str, name_of: fn(&mut T) -> &mut String) -> &'a mut T {
    let index = list
        .iter_mut()
        .position(|known| name_of(known) == name)
        .unwrap_or(list.len());
    if index == list.len() {
        list.push(T::default());
        name.clone_into(name_of(&mut list[index]));
    }
    &mut list[index]
}
