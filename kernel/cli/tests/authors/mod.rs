//! Tests of plugin development and of the tutorials: projects, plugins in several languages, and the commands of pages and
//! examples, with real compilers.
mod bench;
mod dev;
mod first_hour;
mod languages;
mod pages;
mod patching;
mod policies;
mod projects;
mod tours;
mod tutorial;
