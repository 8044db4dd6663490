//! What it means for that which runs when its line of haresources is another one: what both lines have is left alone.
//! Not here: doing it (systole, hands), saying it (systole, ctl).

use crate::{Group, Resource, ResourceKind};

/// The way from one line to another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// What has to end, in the order of the earlier line.
    pub ended: Vec<Ended>,
    /// What only the later line has, in its order.
    pub new: Vec<Resource>,
}

/// A resource that is stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    pub resource: Resource,
    /// The later line has it too, so it is started again: it stands right of this service, which is new or gone, and may
    /// need it.
    pub again: Option<String>,
}

impl Changes {
    pub fn between(before: &[Resource], after: &[Resource]) -> Changes {
        // The place of each resource of the later line in the earlier one.
        let mut known: Vec<Option<usize>> = Vec::new();
        for resource in after {
            let found =
                before.iter().enumerate().position(|(at, one)| !known.contains(&Some(at)) && is_same(one, resource));
            known.push(found);
        }
        let stays = |at: usize| known.iter().position(|known| *known == Some(at));
        let mut ended = Vec::new();
        for (at, resource) in before.iter().enumerate() {
            let Some(place) = stays(at) else {
                ended.push(Ended { resource: resource.clone(), again: None });
                continue;
            };
            let new = after.iter().zip(&known).take(place).find(|(left, known)| known.is_none() && is_service(left));
            let gone = before.iter().enumerate().take(at).find(|(at, left)| stays(*at).is_none() && is_service(left));
            let cause = new.map(|(left, _)| left).or(gone.map(|(_, left)| left)).filter(|_| is_service(resource));
            if let Some(cause) = cause {
                ended.push(Ended { resource: resource.clone(), again: Some(cause.word.clone()) });
            }
        }
        let new = after.iter().zip(&known).filter(|(_, known)| known.is_none()).map(|(new, _)| new.clone()).collect();
        Changes { ended, new }
    }

    pub fn is_empty(&self) -> bool {
        self.ended.is_empty() && self.new.is_empty()
    }
}

impl Group {
    /// The group that goes on as `self`, where the first word of its line has changed too: it has one of its addresses.
    pub fn earlier<'a>(&self, before: &'a [Group]) -> Option<&'a Group> {
        let shares = |group: &&Group| {
            let addresses = |group: &Group| {
                group.resources.iter().filter_map(Resource::address).map(|spec| spec.ip).collect::<Vec<_>>()
            };
            let theirs = addresses(group);
            addresses(self).iter().any(|ip| theirs.contains(ip))
        };
        before.iter().find(|group| group.id == self.id).or_else(|| before.iter().find(shares))
    }
}

/// Something that runs, and that others may stand on.
fn is_service(resource: &Resource) -> bool {
    !matches!(resource.kind, ResourceKind::Address | ResourceKind::MailTo)
}

fn is_same(before: &Resource, after: &Resource) -> bool {
    if let (Some(before), Some(after)) = (before.address(), after.address()) {
        // What one of them leaves to the interface is as the interface has it.
        let place = before.interface.is_none() || after.interface.is_none() || before.interface == after.interface;
        let prefix = before.prefix.is_none() || after.prefix.is_none() || before.prefix == after.prefix;
        return before.ip == after.ip && place && prefix;
    }
    (&before.kind, &before.arguments) == (&after.kind, &after.arguments)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Watching;

    /// Addresses begin with a number; everything else is a script of that name.
    fn line(text: &str) -> Vec<Resource> {
        let resource = |word: &str| {
            let arguments: Vec<String> = word.split("::").skip(1).map(str::to_owned).collect();
            let (kind, arguments) = match word.chars().next() {
                Some('0'..='9') => (ResourceKind::Address, vec![word.to_owned()]),
                _ => (ResourceKind::ResourceD { path: word.split("::").next().unwrap_or_default().into() }, arguments),
            };
            Resource { word: word.to_owned(), kind, arguments, watching: Watching::default(), copy: None }
        };
        text.split_whitespace().map(resource).collect()
    }

    fn between(before: &str, after: &str) -> String {
        let changes = Changes::between(&line(before), &line(after));
        let ended = changes.ended.iter().map(|Ended { resource, again }| match again {
            None => format!("-{}", resource.word),
            Some(cause) => format!("{}<{cause}", resource.word),
        });
        let new = changes.new.iter().map(|new| format!("+{}", new.word));
        ended.chain(new).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_what_differs_is_touched_and_what_may_stand_on_it() {
        for (before, after, expected) in [
            ("10.0.0.100 shop", "10.0.0.100 shop", ""),
            ("10.0.0.100 shop", "10.0.0.100 shop 10.0.0.101", "+10.0.0.101"),
            ("10.0.0.100 shop", "10.0.0.101 10.0.0.100 shop", "+10.0.0.101"),
            ("10.0.0.100 shop 10.0.0.101", "10.0.0.100 shop", "-10.0.0.101"),
            ("10.0.0.100 shop", "10.0.0.100/24/eth0:0 shop", ""),
            ("10.0.0.100/24/eth0 shop", "10.0.0.100/24/eth1 shop", "-10.0.0.100/24/eth0 +10.0.0.100/24/eth1"),
            ("10.0.0.100 shop mail", "10.0.0.100 mail shop", ""),
            ("10.0.0.100 shop", "10.0.0.100 disk::a shop", "shop<disk::a +disk::a"),
            ("10.0.0.100 disk::a shop", "10.0.0.100 disk::b shop", "-disk::a shop<disk::b +disk::b"),
            ("disk::a 10.0.0.100 shop", "10.0.0.100 shop", "-disk::a shop<disk::a"),
            ("10.0.0.100 shop", "10.0.0.100 shop shop", "+shop"),
        ] {
            assert_eq!(between(before, after), expected, "{before} -> {after}");
        }
    }
}
