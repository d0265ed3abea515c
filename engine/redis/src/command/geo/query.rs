//! The arguments of GEOSEARCH, GEOSEARCHSTORE and the four forms of GEORADIUS.
//!
//! Parsing needs the open sorted set: Redis reports a wrong type before any argument error, and a missing member in
//! argument order.

use bytes::Bytes;

use super::area::{Area, Shape};
use super::sphere::Point;
use super::{grid, parse_point, parse_unit_m};
use crate::collection::{Chunks, Collection, SortedSet};
use crate::command::parse::args::Args;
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

/// The search area and result options of a geo search.
#[derive(Default)]
pub(super) struct Query<'a> {
    centre: Option<Centre>,
    shape: Option<Shape>,
    pub(super) unit_m: f64,
    pub(super) order: Option<Order>,
    pub(super) count: Option<usize>,
    /// ANY: accept the first `count` matches instead of the nearest.
    pub(super) is_any: bool,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_position: bool,
    pub(super) destination: Option<&'a Bytes>,
    pub(super) stores_distance: bool,
}

impl<'a> Query<'a> {
    /// Parses the arguments that follow the key of `set`.
    pub(super) fn parse(
        args: &mut Args<'a>,
        destination: Option<&'a Bytes>,
        set: &SortedSet,
        chunks: &dyn Chunks,
    ) -> Result<(Area, Self), Stop> {
        let mut query = Self {
            destination,
            ..Self::default()
        };
        let is_search = args.command().starts_with("geosearch");
        if !is_search {
            query.parse_radius_area(args, set, chunks)?;
        }
        while let Some(arg) = args.next_ref() {
            let option = arg.to_ascii_lowercase();
            if !(is_search && query.parse_area_option(&option, args, set, chunks)?) {
                query.parse_option(&option, args)?;
            }
        }
        Ok((query.check(args.command())?, query))
    }

    /// Whether the reply for a match includes more than the member's name.
    pub(super) fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_position
    }

    /// Parses the positional arguments of GEORADIUS and GEORADIUSBYMEMBER.
    fn parse_radius_area(
        &mut self,
        args: &mut Args<'_>,
        set: &SortedSet,
        chunks: &dyn Chunks,
    ) -> Result<(), Stop> {
        let is_by_member = args.command().starts_with("georadiusbymember");
        self.centre = Some(match is_by_member {
            true => locate(args.take_ref(), set, chunks)?,
            false => Centre::Position(parse_point(args)?),
        });
        if is_by_member && set.is_empty() {
            // Redis ignores the radius and its unit in this case.
            args.next_refs(2);
            self.shape = Some(Shape::Circle { radius_m: 0.0 });
            return Ok(());
        }
        Ok(self.parse_circle(args)?)
    }

    /// Parses a GEOSEARCH option for the centre or shape. Returns false if `option` is not one, or is not allowed here.
    fn parse_area_option(
        &mut self,
        option: &[u8],
        args: &mut Args<'_>,
        set: &SortedSet,
        chunks: &dyn Chunks,
    ) -> Result<bool, Stop> {
        match (option, args.len(), self.centre, self.shape) {
            (b"frommember", 1.., None | Some(Centre::Member(_)), _) => {
                self.centre = Some(locate(args.take_ref(), set, chunks)?)
            }
            (b"fromlonlat", 2.., None | Some(Centre::Position(_)), _) => {
                self.centre = Some(Centre::Position(parse_point(args)?))
            }
            (b"byradius", 2.., _, None | Some(Shape::Circle { .. })) => self.parse_circle(args)?,
            (b"bybox", 3.., _, None | Some(Shape::Box { .. })) => self.parse_box(args)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn parse_circle(&mut self, args: &mut Args<'_>) -> Result<(), Reply> {
        let radius = parse_length(args, "ERR need numeric radius")?;
        if radius < 0.0 {
            return Err(Reply::error("ERR radius cannot be negative"));
        }
        self.unit_m = parse_unit_m(args.take_ref())?;
        self.shape = Some(Shape::Circle {
            radius_m: radius * self.unit_m,
        });
        Ok(())
    }

    fn parse_box(&mut self, args: &mut Args<'_>) -> Result<(), Reply> {
        let width = parse_length(args, "ERR need numeric width")?;
        let height = parse_length(args, "ERR need numeric height")?;
        if width < 0.0 || height < 0.0 {
            return Err(Reply::error("ERR height or width cannot be negative"));
        }
        self.unit_m = parse_unit_m(args.take_ref())?;
        self.shape = Some(Shape::Box {
            width_m: width * self.unit_m,
            height_m: height * self.unit_m,
        });
        Ok(())
    }

    fn parse_option(&mut self, option: &[u8], args: &mut Args<'a>) -> Result<(), Reply> {
        match (option, args.command()) {
            (b"withdist", _) => self.with_distance = true,
            (b"withhash", _) => self.with_hash = true,
            (b"withcoord", _) => self.with_position = true,
            (b"any", _) => self.is_any = true,
            (b"asc", _) => self.order = Some(Order::NearestFirst),
            (b"desc", _) => self.order = Some(Order::FarthestFirst),
            (b"count", _) => match args.option_integer()? {
                ..=0 => return Err(Reply::error("ERR COUNT must be > 0")),
                count => self.count = Some(usize::try_from(count).unwrap_or(usize::MAX)),
            },
            (b"store" | b"storedist", "georadius" | "georadiusbymember") => {
                self.destination = Some(args.next_ref().ok_or(Reply::SYNTAX)?);
                self.stores_distance = option == b"storedist";
            }
            (b"storedist", "geosearchstore") => self.stores_distance = true,
            _ => return Err(Reply::SYNTAX),
        }
        Ok(())
    }

    /// Checks that the options are complete and compatible, and returns the area.
    fn check(&self, command: &str) -> Result<Area, Reply> {
        if self.destination.is_some() && self.has_details() {
            let subject = match command {
                "geosearchstore" => "GEOSEARCHSTORE",
                _ => "STORE option in GEORADIUS",
            };
            let text = format!(
                "ERR {subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            );
            return Err(Reply::Error(text.into()));
        }
        let missing = |options: &str| {
            let command = command.to_ascii_uppercase();
            let text = format!("ERR exactly one of {options} can be specified for {command}");
            Reply::Error(text.into())
        };
        let Some(Centre::Member(centre) | Centre::Position(centre)) = self.centre else {
            return Err(missing("FROMMEMBER or FROMLONLAT"));
        };
        let shape = self.shape.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
        if self.is_any && self.count.is_none() {
            return Err(Reply::error("ERR the ANY argument requires COUNT argument"));
        }
        Ok(Area { centre, shape })
    }
}

fn parse_length(args: &mut Args<'_>, error: &'static str) -> Result<f64, Reply> {
    double::parse(args.take_ref()).ok_or(Reply::error(error))
}

/// Returns the position of a member. If the key does not exist, nothing matches, so the centre is arbitrary.
fn locate(member: &[u8], set: &SortedSet, chunks: &dyn Chunks) -> Result<Centre, Stop> {
    match set.score(chunks, member)? {
        Some(score) => Ok(Centre::Member(grid::point(score))),
        None if set.is_empty() => Ok(Centre::Member(Point::default())),
        None => Err(Reply::error("ERR could not decode requested zset member").into()),
    }
}
