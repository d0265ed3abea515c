//! The arguments of GEOSEARCH, GEOSEARCHSTORE and the four forms of GEORADIUS.
//!
//! They are read with the sorted set at hand: Redis reports a wrong type before them, and a missing member among them.

use bytes::Bytes;

use super::area::{Area, Shape};
use super::sphere::Point;
use super::{grid, read_point, read_unit_m};
use crate::collection::{Collection, Nodes, SortedSet};
use crate::command::args::Args;
use crate::command::{Reply, Stop};
use crate::double;

#[derive(Clone, Copy)]
pub(super) enum Order {
    NearestFirst,
    FarthestFirst,
}

#[derive(Clone, Copy)]
enum Centre {
    Member(Point),
    Position(Point),
}

/// What to search for, and what to do with the matches.
#[derive(Default)]
pub(super) struct Query<'a> {
    centre: Option<Centre>,
    shape: Option<Shape>,
    pub(super) unit_m: f64,
    pub(super) order: Option<Order>,
    pub(super) count: Option<usize>,
    /// Whether the first `count` matches will do, instead of the nearest.
    pub(super) takes_any: bool,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_position: bool,
    pub(super) destination: Option<&'a Bytes>,
    pub(super) stores_distance: bool,
}

impl<'a> Query<'a> {
    /// Reads the words after the key of `set`.
    pub(super) fn read(
        args: &mut Args<'a>,
        destination: Option<&'a Bytes>,
        set: &SortedSet,
        nodes: &dyn Nodes,
    ) -> Result<(Area, Self), Stop> {
        let mut query = Self {
            destination,
            ..Self::default()
        };
        let is_search = args.command().starts_with("geosearch");
        if !is_search {
            query.read_radius_area(args, set, nodes)?;
        }
        while let Some(word) = args.next_word() {
            let option = word.to_ascii_lowercase();
            if !(is_search && query.read_area_option(&option, args, set, nodes)?) {
                query.read_option(&option, args)?;
            }
        }
        Ok((query.check(args.command())?, query))
    }

    /// Whether a match is answered with more than its name.
    pub(super) fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_position
    }

    /// Reads the fixed arguments of GEORADIUS and GEORADIUSBYMEMBER.
    fn read_radius_area(
        &mut self,
        args: &mut Args<'_>,
        set: &SortedSet,
        nodes: &dyn Nodes,
    ) -> Result<(), Stop> {
        let is_by_member = args.command().starts_with("georadiusbymember");
        self.centre = Some(match is_by_member {
            true => locate(args.word(), set, nodes)?,
            false => Centre::Position(read_point(args)?),
        });
        if is_by_member && set.is_empty() {
            // Redis does not look at the radius and its unit then.
            args.next_words(2);
            self.shape = Some(Shape::Circle { radius_m: 0.0 });
            return Ok(());
        }
        Ok(self.read_circle(args)?)
    }

    /// Reads an option that gives GEOSEARCH its centre or shape. Returns whether it is one, and allowed here.
    fn read_area_option(
        &mut self,
        option: &[u8],
        args: &mut Args<'_>,
        set: &SortedSet,
        nodes: &dyn Nodes,
    ) -> Result<bool, Stop> {
        match (option, args.len(), self.centre, self.shape) {
            (b"frommember", 1.., None | Some(Centre::Member(_)), _) => {
                self.centre = Some(locate(args.word(), set, nodes)?)
            }
            (b"fromlonlat", 2.., None | Some(Centre::Position(_)), _) => {
                self.centre = Some(Centre::Position(read_point(args)?))
            }
            (b"byradius", 2.., _, None | Some(Shape::Circle { .. })) => self.read_circle(args)?,
            (b"bybox", 3.., _, None | Some(Shape::Box { .. })) => self.read_box(args)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn read_circle(&mut self, args: &mut Args<'_>) -> Result<(), Reply> {
        let radius = double::parse(args.word()).ok_or(Reply::error("ERR need numeric radius"))?;
        if radius < 0.0 {
            return Err(Reply::error("ERR radius cannot be negative"));
        }
        self.unit_m = read_unit_m(args.word())?;
        self.shape = Some(Shape::Circle {
            radius_m: radius * self.unit_m,
        });
        Ok(())
    }

    fn read_box(&mut self, args: &mut Args<'_>) -> Result<(), Reply> {
        let width = double::parse(args.word()).ok_or(Reply::error("ERR need numeric width"))?;
        let height = double::parse(args.word()).ok_or(Reply::error("ERR need numeric height"))?;
        if width < 0.0 || height < 0.0 {
            return Err(Reply::error("ERR height or width cannot be negative"));
        }
        self.unit_m = read_unit_m(args.word())?;
        self.shape = Some(Shape::Box {
            width_m: width * self.unit_m,
            height_m: height * self.unit_m,
        });
        Ok(())
    }

    fn read_option(&mut self, option: &[u8], args: &mut Args<'a>) -> Result<(), Reply> {
        match (option, args.command()) {
            (b"withdist", _) => self.with_distance = true,
            (b"withhash", _) => self.with_hash = true,
            (b"withcoord", _) => self.with_position = true,
            (b"any", _) => self.takes_any = true,
            (b"asc", _) => self.order = Some(Order::NearestFirst),
            (b"desc", _) => self.order = Some(Order::FarthestFirst),
            (b"count", _) => match args.option_integer()? {
                ..=0 => return Err(Reply::error("ERR COUNT must be > 0")),
                count => self.count = Some(usize::try_from(count).unwrap_or(usize::MAX)),
            },
            (b"store" | b"storedist", "georadius" | "georadiusbymember") => {
                self.destination = Some(args.next_word().ok_or(Reply::SYNTAX)?);
                self.stores_distance = option == b"storedist";
            }
            (b"storedist", "geosearchstore") => self.stores_distance = true,
            _ => return Err(Reply::SYNTAX),
        }
        Ok(())
    }

    /// The area, if the options are complete and fit together.
    fn check(&self, command: &str) -> Result<Area, Reply> {
        if self.destination.is_some() && self.has_details() {
            let what = match command {
                "geosearchstore" => "GEOSEARCHSTORE",
                _ => "STORE option in GEORADIUS",
            };
            let text = format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            );
            return Err(Reply::Error(text.into()));
        }
        let missing = |options: &str| {
            let command = command.to_ascii_uppercase();
            Reply::Error(
                format!("ERR exactly one of {options} can be specified for {command}").into(),
            )
        };
        let Some(Centre::Member(centre) | Centre::Position(centre)) = self.centre else {
            return Err(missing("FROMMEMBER or FROMLONLAT"));
        };
        let shape = self.shape.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
        if self.takes_any && self.count.is_none() {
            return Err(Reply::error("ERR the ANY argument requires COUNT argument"));
        }
        Ok(Area { centre, shape })
    }
}

/// The position of a member. Without a key any centre will do, as nothing matches.
fn locate(member: &[u8], set: &SortedSet, nodes: &dyn Nodes) -> Result<Centre, Stop> {
    match set.score(nodes, member)? {
        Some(score) => Ok(Centre::Member(grid::point(score))),
        None if set.is_empty() => Ok(Centre::Member(Point::default())),
        None => Err(Reply::error("ERR could not decode requested zset member").into()),
    }
}
