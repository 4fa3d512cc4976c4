//! The whole contents of a plan file.
//!
//! Programs build a [`Plan`] as a struct literal, so it cannot gain fields, nor its
//! [`FaultKind`] variants. A [`Scenario`] holds a plan and all further parts of its file.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, DeserializeSeed, IntoDeserializer as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use starling_harness::internal::Aim;
use starling_harness::plan::text::{field, lines, object};
use starling_harness::plan::{self as common, Guards, Plan as _};

use super::draw::{self, Profile};
use super::extras::Extras;
use super::{At, Fault, FaultKind, Plan, PlanError};
use crate::machine::NodeNo;
use crate::mutants;

/// A kind of fault that seeds draw and [`FaultKind`] lacks.
pub(crate) const SHORT_IO: &str = starling_harness::Fault::ShortIo.name();

/// More such kinds: those that break connections while both ends live.
pub(crate) const MIDDLEBOXES: [starling_harness::Fault; 4] = {
    use starling_harness::Fault::{AcceptAndClose, ConnectionReset, IdleDrop, StalledConnection};
    [ConnectionReset, AcceptAndClose, IdleDrop, StalledConnection]
};

/// And those of addresses, DNS, packet sizes and sockets.
pub(crate) const ROUTING: [starling_harness::Fault; 6] = {
    use starling_harness::Fault::{
        DnsDown, MtuBlackHole, NewAddress, SlowDns, SocketErrors, StaleDns,
    };
    [NewAddress, SlowDns, DnsDown, StaleDns, MtuBlackHole, SocketErrors]
};

/// A [`Plan`] with all further fields of its file. This is what `cargo sim` draws, runs and saves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scenario {
    pub(crate) plan: Plan,
    pub(crate) extras: Extras,
    /// The faults of kinds that [`FaultKind`] lacks. In the file they follow those of the plan.
    pub(crate) later: Vec<common::Fault>,
    /// The steps for which faults wait, by their ids. In the file each is a field of its fault.
    pub(crate) aims: BTreeMap<u32, Aim>,
    pub(crate) guards: Guards,
}

impl Scenario {
    /// The scenario of `seed`.
    pub fn draw(seed: u64) -> Self {
        draw::scenario(seed, Profile::Full)
    }

    /// Reads a plan file and checks that it can run.
    ///
    /// # Errors
    /// [`PlanError`] says what to correct.
    pub fn from_json(text: &str) -> Result<Self, PlanError> {
        let mut json = serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}'));
        let scenario = json.deserialize_map(File)?;
        json.end()?;
        scenario.check()?;
        Ok(scenario)
    }

    /// The plan file; ends with a newline.
    pub fn to_json(&self) -> String {
        let defaults = fields_of(&Extras::default());
        let mut used = fields_of(&self.extras);
        used.retain(|name, value| defaults.get(name) != Some(value));
        let extras = used.iter().map(|(name, value)| match value.as_array() {
            Some(list) if list.iter().all(Value::is_object) => lines(name, list),
            Some(_) | None => field(name, value),
        });
        let faults = self.plan.faults.iter().cloned().map(Listed::Released);
        let aimed = |fault: Listed| Aimed { aim: self.aim(fault.id()), fault };
        let faults: Vec<_> =
            faults.chain(self.later.iter().cloned().map(Listed::Later)).map(aimed).collect();
        object(&self.plan.fields(&self.header(), extras, &faults))
    }

    /// The node of each fault `new_address`.
    pub(crate) fn movers(&self) -> Vec<NodeNo> {
        let kinds = self.later.iter().map(|fault| &fault.what);
        let moves = kinds.filter(|what| matches!(what, common::FaultKind::NewAddress { .. }));
        moves.flat_map(common::FaultKind::nodes).collect()
    }

    /// Says what is impossible in it.
    pub(crate) fn check(&self) -> Result<(), PlanError> {
        if self.version != super::VERSION {
            return Err(PlanError::Version(self.version));
        }
        if let Some(mutant) = &self.guards.mutant {
            mutants::find(mutant).map_err(PlanError::Contradiction)?;
        }
        self.plan.check().map_err(PlanError::Contradiction)?;
        let faults = self.faults();
        common::Fault::check_all(&faults, &self.stage()).map_err(PlanError::Contradiction)?;
        for common::Fault { id, at, .. } in &faults {
            let checked = self.aim(*id).map_or(Ok(()), |aim| aim.check(*id, at, self.nodes.len()));
            checked.map_err(PlanError::Contradiction)?;
        }
        self.extras.check(self).map_err(PlanError::Contradiction)
    }
}

impl From<Plan> for Scenario {
    fn from(plan: Plan) -> Self {
        let (extras, later, aims, guards) = Default::default();
        Self { plan, extras, later, aims, guards }
    }
}

impl Deref for Scenario {
    type Target = Plan;

    fn deref(&self) -> &Plan {
        &self.plan
    }
}

impl DerefMut for Scenario {
    fn deref_mut(&mut self) -> &mut Plan {
        &mut self.plan
    }
}

/// The fields of `extras` by name, the unused ones too.
pub(crate) fn fields_of(extras: &Extras) -> Map<String, Value> {
    let fields = serde_json::to_value(extras).and_then(serde_json::from_value);
    fields.expect("extras are a struct with string keys alone")
}

/// Reads a plan file in one pass. `#[serde(flatten)]` would lose the line numbers of errors.
struct File;

impl<'de> Visitor<'de> for File {
    type Value = Scenario;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Scenario, A::Error> {
        let known = fields_of(&Extras::default());
        let mut split = Split {
            map,
            known,
            is_at_faults: false,
            extras: Map::new(),
            guards: None,
            faults: None,
        };
        let mut plan = Plan::deserialize(MapAccessDeserializer::new(&mut split))?;
        let (mut later, mut aims) = (Vec::new(), BTreeMap::new());
        for Aimed { fault, aim } in split.faults.unwrap_or_default() {
            aims.extend(aim.map(|aim| (fault.id(), aim)));
            match fault {
                Listed::Released(fault) => plan.faults.push(fault),
                Listed::Later(fault) => later.push(fault),
            }
        }
        let extras = Extras::deserialize(split.extras).map_err(de::Error::custom)?;
        let mut guards = split.guards.unwrap_or_default();
        guards.events = guards.events.into_iter().map(crate::events::present_name).collect();
        Ok(Scenario { plan, extras, later, aims, guards })
    }
}

/// Passes the fields of a [`Plan`] on, and keeps the others.
struct Split<A> {
    map: A,
    known: Map<String, Value>,
    extras: Map<String, Value>,
    guards: Option<Guards>,
    /// True if the next value is the list of faults.
    is_at_faults: bool,
    faults: Option<Vec<Aimed>>,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Split<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(name) = self.map.next_key::<String>()? {
            let is_duplicate = if name == "guards" {
                self.guards.replace(self.map.next_value()?).is_some()
            } else if self.known.contains_key(&name) {
                let value: Value = self.map.next_value()?;
                // An error here still has its line.
                Extras::deserialize(Map::from_iter([(name.clone(), value.clone())]))
                    .map_err(|error| de::Error::custom(format!("`{name}`: {error}")))?;
                self.extras.insert(name.clone(), value).is_some()
            } else {
                self.is_at_faults = name == "faults";
                return seed.deserialize(name.into_deserializer()).map(Some);
            };
            if is_duplicate {
                return Err(de::Error::custom(format!("duplicate field `{name}`")));
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        if !self.is_at_faults {
            return self.map.next_value_seed(seed);
        }
        self.faults = Some(self.map.next_value()?);
        seed.deserialize(Vec::<()>::new().into_deserializer())
    }
}

/// An element of the list `faults`.
#[derive(Serialize)]
struct Aimed {
    #[serde(flatten)]
    fault: Listed,
    #[serde(skip_serializing_if = "Option::is_none")]
    aim: Option<Aim>,
}

/// A fault of any kind.
#[derive(Serialize)]
#[serde(untagged)]
enum Listed {
    Released(Fault),
    Later(common::Fault),
}

impl Listed {
    const fn id(&self) -> u32 {
        match self {
            Self::Released(fault) => fault.id,
            Self::Later(fault) => fault.id,
        }
    }
}

impl<'de> Deserialize<'de> for Aimed {
    /// Goes by the name of the kind. `#[serde(untagged)]` would lose the cause of an error.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fault = Value::deserialize(deserializer)?;
        let aim = fault.as_object_mut().and_then(|fields| fields.remove("aim"));
        let aim = Option::deserialize(aim.unwrap_or_default()).map_err(de::Error::custom)?;
        let kinds = starling_harness::Fault::ALL.iter().map(|kind| kind.name());
        let mut later = kinds.filter(|name| !FaultKind::NAMES.contains(name));
        let listed = if later.any(|name| fault["what"].get(name).is_some()) {
            // Only Starling's `At` knows which events there are.
            let at = At::deserialize(&fault["at"]);
            common::Fault::deserialize(&fault).and_then(|fault| at.map(|_| Listed::Later(fault)))
        } else {
            Fault::deserialize(&fault).map(Listed::Released)
        };
        Ok(Self { fault: listed.map_err(de::Error::custom)?, aim })
    }
}
